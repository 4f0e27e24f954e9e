package mvcc

import (
	"encoding/binary"
	"errors"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

const (
	recordFormat = 1
	// inlineBytesMax is the largest value that is stored in its record. Larger values are stored in
	// chunks, so that replacing one copies only its header to the history, and a log entry of small
	// writes always makes a small batch.
	inlineBytesMax = 1 << 10
	// inlineNodeBytesMax replaces inlineBytesMax from cluster version 11 on, for pages and for the heads that hold the roots of two trees.
	// The write buffer then absorbs their overwrites, and their old versions are filed and packed. Any other head above
	// inlineBytesMax is a whole hash or set. Programs keep many of those, and a scan of the keys would read them all.
	inlineNodeBytesMax = 3 << 10
	chunkBytes         = 512 << 10
	// RowBytes is an upper bound of the size of a stored row, including Badger's overhead, without
	// the name and value.
	RowBytes = 128
)

const (
	flagDeleted = 1 << iota
	flagNoRev
	flagIntent
	flagChunks
	flagExpires
	flagLost // a NOREV version in the history, without its value
	flagLease
	flagEarly // from cluster version 3 on
)

// The flags in the byte of the type.
const (
	typeFlushed = 1 << 7 // from cluster version 3 on
	typeEnded   = 1 << 6 // from cluster version 4 on
)

// ErrDamaged is returned for a stored record that cannot be decoded. It is a fatal error, never a
// result.
var ErrDamaged = errors.New("mvcc: a stored record is damaged")

// Reader reads raw keys. storage.Batch and storage.Snapshot implement it.
type Reader interface {
	Get(key []byte) (value []byte, ok bool, err error)
	Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (more bool, err error)) error
	// WalkLive is a forward Scan in which fn may skip ahead. It may omit the names that were deleted at
	// or below a timestamp (see storage.DeadSpans). hi must not be empty.
	WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error
	// FiledAt returns the filed version that was current at the timestamp of a history key, or nil.
	FiledAt(key []byte) (value []byte, err error)
}

// UnfiledReader is a Reader that can scan without the filed versions, which need no collection.
type UnfiledReader interface {
	Reader
	ScanUnfiled(lo, hi []byte, fn func(key, value []byte) (more bool, err error)) error
}

// stored is a decoded record. A name that has an intent but no version has a record with TS 0.
type stored struct {
	Record
	intent bool
	lost   bool
	chunks uint64 // length of a chunked value; the chunks are stored under TS
	// early is by how much the entry in the expiry index precedes ExpireAt. It means nothing in the
	// history.
	early op.Timestamp
	// flushedAt is the timestamp of the Flush that hides the version, or 0.
	flushedAt op.Timestamp
	// ended says how the key's previous value ended; see ending.go.
	ended op.ChangeEvent
}

func (s *stored) encode() []byte {
	var flags byte
	set := func(on bool, f byte) {
		if on {
			flags |= f
		}
	}
	set(s.Deleted, flagDeleted)
	set(s.NoRev, flagNoRev)
	set(s.intent, flagIntent)
	set(s.chunks > 0, flagChunks)
	set(s.ExpireAt > 0, flagExpires)
	set(s.lost, flagLost)
	set(s.Lease != 0, flagLease)
	set(s.early > 0, flagEarly)
	kind := byte(s.Type)
	if s.flushedAt != 0 {
		kind |= typeFlushed
	}
	if s.ended != op.ChangeUnknown {
		kind |= typeEnded
	}
	dst := append(make([]byte, 0, s.encodedBytes()), recordFormat, flags, kind)
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.TS))
	dst = binary.AppendUvarint(dst, s.Rev)
	if s.ExpireAt > 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.ExpireAt))
	}
	if s.Lease != 0 {
		dst = binary.AppendUvarint(dst, uint64(s.Lease))
	}
	if s.early > 0 {
		dst = binary.AppendUvarint(dst, uint64(s.early))
	}
	if s.flushedAt != 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(s.flushedAt))
	}
	if s.ended != op.ChangeUnknown {
		dst = append(dst, byte(s.ended))
	}
	if s.chunks > 0 {
		return binary.AppendUvarint(dst, s.chunks)
	}
	return append(dst, s.Value...)
}

// staleBytes returns how much of the value becomes garbage in Badger when the version is replaced. Chunks stay as history,
// unless the version keeps none.
func (s *stored) staleBytes() int {
	switch {
	case s.chunks == 0:
		return len(s.Value)
	case s.NoRev:
		return int(s.chunks)
	}
	return 0
}

func (s *stored) encodedBytes() int { return 32 + len(s.Value) }

// decode decodes a record. Value aliases b, or is nil if the value is chunked.
func decode(b []byte) (s stored, err error) {
	d := codec.NewDecoder(storage.TrimFiled(b))
	format, flags, kind := d.Byte(), d.Byte(), d.Byte()
	s.Deleted, s.NoRev = flags&flagDeleted != 0, flags&flagNoRev != 0
	s.intent, s.lost = flags&flagIntent != 0, flags&flagLost != 0
	s.Type, s.TS, s.Rev = op.Type(kind&^(typeFlushed|typeEnded)), op.Timestamp(d.BigEndian64()), d.Uint()
	if flags&flagExpires != 0 {
		s.ExpireAt = op.Timestamp(d.BigEndian64())
	}
	if flags&flagLease != 0 {
		s.Lease = op.LeaseID(d.Uint())
	}
	if flags&flagEarly != 0 {
		s.early = op.Timestamp(d.Uint())
		if s.early == 0 || s.early >= s.ExpireAt {
			d.Fail()
		}
	}
	if kind&typeFlushed != 0 {
		s.flushedAt = op.Timestamp(d.BigEndian64())
		if s.flushedAt == 0 {
			d.Fail()
		}
	}
	if kind&typeEnded != 0 {
		s.ended = op.ChangeEvent(d.Byte())
		if s.ended == op.ChangeUnknown {
			d.Fail()
		}
	}
	if flags&flagChunks == 0 {
		s.Value = d.Rest()
	} else if s.chunks = d.Uint(); s.chunks == 0 || d.More() {
		d.Fail()
	}
	if d.Bad() || format != recordFormat {
		return stored{}, ErrDamaged
	}
	return s, nil
}

// decodeCurrent decodes the raw key and value of a current record. The results alias them.
func decodeCurrent(key, value []byte) (n op.Name, s stored, err error) {
	n, err = storage.ParseCurrent(key)
	if err == nil {
		s, err = decode(value)
	}
	return n, s, err
}

// InCollection is storage.Options.InCollection.
func InCollection(space op.Space, version []byte) bool {
	record := storage.TrimFiled(version)
	return space == op.SpacePage || len(record) > 2 && op.Type(record[2]&^(typeFlushed|typeEnded)).IsCollection()
}

// isInline reports whether a new version keeps its value in its record.
func isInline(v op.ClusterVersion, n op.Name, r *Record) bool {
	hasTwoRoots := r.Type == op.TypeSortedSet || r.Type == op.TypeStream
	if v >= op.V11 && (n.Space == op.SpacePage || hasTwoRoots) {
		return len(r.Value) <= inlineNodeBytesMax
	}
	return len(r.Value) <= inlineBytesMax
}

// inlineBytes returns an upper bound of the size of the value in the stored record. It is part of the replicated rules.
func (s *stored) inlineBytes() int {
	if s.chunks > 0 {
		return min(len(s.Value), inlineBytesMax)
	}
	return len(s.Value)
}

func chunkCount(bytes uint64) uint16 { return uint16((bytes + chunkBytes - 1) / chunkBytes) }

// omitString leaves out a string of more than bytesMax, so that loadValue does not read it. 0 means no limit.
func (s *stored) omitString(bytesMax uint32) {
	size := max(uint32(s.chunks), uint32(len(s.Value)))
	if s.Type == op.TypeString && bytesMax > 0 && size > bytesMax {
		s.Value, s.chunks, s.OmittedBytes = nil, 0, size
	}
}

// loadValue reads the value if it is chunked.
func (s *stored) loadValue(r Reader, n op.Name) (err error) {
	if s.chunks > 0 && s.Value == nil {
		s.Value, err = readChunks(r, n, s.TS, s.chunks)
	}
	return err
}

// readChunks assembles a value of the given length from the chunks stored under ts.
func readChunks(r Reader, n op.Name, ts op.Timestamp, length uint64) ([]byte, error) {
	var value []byte
	for i := range chunkCount(length) {
		b, err := readChunk(r, n, ts, i)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			value = make([]byte, 0, min(length, uint64(chunkCount(length))*chunkBytes))
		}
		value = append(value, b...)
	}
	if uint64(len(value)) != length {
		return nil, fmt.Errorf("%w: a value has %d bytes instead of %d", ErrDamaged, len(value), length)
	}
	return value, nil
}

func readChunk(r Reader, n op.Name, ts op.Timestamp, i uint16) ([]byte, error) {
	b, ok, err := r.Get(storage.AppendChunk(nil, n, ts, i))
	if err != nil {
		return nil, err
	}
	if !ok || len(b) == 0 || b[0] != recordFormat {
		return nil, fmt.Errorf("%w: chunk %d of a value is missing", ErrDamaged, i)
	}
	return b[1:], nil
}

// load reads the current record of a name, without the value if that is chunked.
func load(r Reader, n op.Name) (s stored, ok bool, err error) {
	return loadKey(r, storage.AppendCurrent(nil, n))
}

// loadKey is load for a storage key.
func loadKey(r Reader, key []byte) (s stored, ok bool, err error) {
	b, ok, err := r.Get(key)
	if err != nil || !ok {
		return stored{}, false, err
	}
	s, err = decode(b)
	return s, true, err
}

func (s *stored) liveAt(t op.Timestamp) bool { return s.LiveAt(t) && !s.flushedBy(t) }
