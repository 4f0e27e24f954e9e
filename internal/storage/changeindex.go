package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"kahuna/internal/op"
)

// The change index (KindChange) lists the versions of keys and locks by timestamp. Like the name
// index it belongs to the node, so splits and merges do not change it, and snapshots and checksums
// do not contain it. A row lists versions of one millisecond that were written together:
//
//	key    c [space 1][millisecond 6][hash of the value 8]
//	value  [format 1], then for each version [counter 2][length of the key, uvarint][key]
//
// Invariant: if the marker (the key c) exists, the index lists every version in the store above the
// marker's timestamp, the floor. It may also list a version twice, or one that the store does not
// hold. Rows can therefore be committed on their own, before their versions.

const (
	changeFormat    = 1
	changeKeyBytes  = 16
	changeHeadBytes = 8 // of a key, up to the hash
	counterMask     = 1<<op.CounterBits - 1
	// changeRowBytes is the size of a value from which a new row starts.
	changeRowBytes = 16 << 10
	// changeWriterBytes is the memory at which a ChangeWriter flushes, where a version counts as its
	// key plus changeEntryBytes.
	changeWriterBytes = 1 << 20
	changeEntryBytes  = 48
	// trimRowsMax is the number of rows that one Trim deletes.
	trimRowsMax = 1024
)

var changeMarkerKey = []byte{byte(KindChange)}

// changeSpaces lists the spaces that have a change feed.
var changeSpaces = [...]op.Space{op.SpaceKey, op.SpaceLock}

// ChangeIndexed reports whether a space is in the change index.
func ChangeIndexed(sp op.Space) bool { return slices.Contains(changeSpaces[:], sp) }

// ChangeIndex controls a store's change index. To build it, call Start, wait until Drained, add all
// stored versions with a ChangeWriter, and call Complete. Only one goroutine may do that or Trim.
type ChangeIndex struct {
	store *Store
	// started is set once writers must add their versions, and unrecorded counts the open writers
	// that began earlier.
	started    atomic.Bool
	unrecorded atomic.Int64
	// floor is the timestamp at or below which versions need not be added.
	floor atomic.Uint64
	// trimmed is the timestamp below which each space has no rows.
	trimmed [len(changeSpaces)]op.Timestamp
}

// ChangeIndex returns the store's index of versions by timestamp.
func (s *Store) ChangeIndex() *ChangeIndex { return &s.changes }

func (x *ChangeIndex) open(s *Store) error {
	snap := s.Snapshot()
	defer snap.Close()
	floor, complete, err := ChangeFloor(snap)
	x.store = s
	x.floor.Store(uint64(floor))
	x.started.Store(complete)
	return err
}

type getter interface {
	Get(key []byte) (value []byte, ok bool, err error)
}

// ChangeFloor returns the timestamp above which the change index lists every version. complete is
// false if the index has not been built.
func ChangeFloor(r getter) (floor op.Timestamp, complete bool, err error) {
	value, found, err := r.Get(changeMarkerKey)
	if err != nil || !found {
		return 0, false, err
	}
	if len(value) != 9 || value[0] != changeFormat {
		return 0, false, errChangeIndex()
	}
	return op.Timestamp(binary.BigEndian.Uint64(value[1:])), true, nil
}

func errChangeIndex() error { return &DamagedError{Reason: "a row of the change index is malformed"} }

// Start makes all later writers add their versions above a floor. It returns false if the index is
// complete or already started. Builds of cluster version 1 do not maintain the index, so none may open
// the store afterwards.
func (x *ChangeIndex) Start(floor op.Timestamp) bool {
	if x.started.Load() {
		return false
	}
	x.floor.Store(uint64(floor))
	x.started.Store(true)
	return true
}

// Drained reports whether all writers that began before Start have ended.
func (x *ChangeIndex) Drained() bool { return x.unrecorded.Load() == 0 }

// Complete lets readers use the index.
func (x *ChangeIndex) Complete() error { return x.setFloor(op.Timestamp(x.floor.Load())) }

func (x *ChangeIndex) setFloor(floor op.Timestamp) error {
	b := x.store.NewBatch()
	b.Set(changeMarkerKey, binary.BigEndian.AppendUint64([]byte{changeFormat}, uint64(floor)))
	if err := b.Commit(); err != nil {
		return err
	}
	x.floor.Store(uint64(floor))
	return nil
}

// Trim deletes some of the rows of a complete index that lie below a timestamp, and raises the floor
// accordingly. It returns their size, which is 0 if there were none.
func (x *ChangeIndex) Trim(below op.Timestamp) (freed int64, err error) {
	b := x.store.NewBatch()
	defer b.Discard()
	for i, sp := range changeSpaces {
		rows, reached := 0, below
		lo, hi := appendChangeHead(nil, sp, x.trimmed[i]), appendChangeHead(nil, sp, below)
		err := ScanLive(b, lo, hi, func(key, value []byte) (bool, error) {
			rows++
			if rows > trimRowsMax {
				reached = ChangeTime(key)
				return false, nil
			}
			freed += int64(len(key) + len(value))
			b.Delete(bytes.Clone(key))
			return true, nil
		})
		if err != nil {
			return 0, err
		}
		// A writer may still add rows between the floor and below, unless the floor rises.
		if freed > 0 {
			x.trimmed[i] = max(x.trimmed[i], reached)
		}
	}
	if freed > 0 && uint64(below) > x.floor.Load() {
		if err := x.setFloor(below); err != nil {
			return 0, err
		}
	}
	return freed, b.Commit()
}

// appendChangeHead appends the prefix of the rows of the millisecond that contains ts.
func appendChangeHead(dst []byte, sp op.Space, ts op.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(KindChange)<<56|uint64(sp)<<48|uint64(ts>>op.CounterBits))
}

// ChangeBounds returns the range of the change index that lists the versions in (since, upTo].
func ChangeBounds(sp op.Space, since, upTo op.Timestamp) (lo, hi []byte) {
	since, upTo = min(since, op.MaxTimestamp), min(upTo, op.MaxTimestamp)
	return appendChangeHead(nil, sp, since+1), appendChangeHead(nil, sp, upTo+1<<op.CounterBits)
}

// ChangeTime returns the first timestamp of the millisecond of a row, or 0 for the marker.
func ChangeTime(key []byte) op.Timestamp {
	if len(key) < changeHeadBytes {
		return 0
	}
	return op.Timestamp(binary.BigEndian.Uint64(key)&(1<<48-1)) << op.CounterBits
}

// ParseChanges calls fn for each version that a row lists. name aliases value.
func ParseChanges(key, value []byte, fn func(ts op.Timestamp, name []byte)) error {
	if len(key) != changeKeyBytes || len(value) == 0 || value[0] != changeFormat {
		return errChangeIndex()
	}
	first := ChangeTime(key)
	for rest := value[1:]; len(rest) > 0; {
		length, n := binary.Uvarint(rest[min(2, len(rest)):])
		if n <= 0 || length > uint64(len(rest)-2-n) {
			return errChangeIndex()
		}
		end := 2 + n + int(length)
		fn(first+op.Timestamp(binary.BigEndian.Uint16(rest)), rest[2+n:end])
		rest = rest[end:]
	}
	return nil
}

// ChangeWriter adds versions to the change index. The zero value is ready for Begin, and can be
// reused after End. It is not safe for concurrent use.
type ChangeWriter struct {
	index     *ChangeIndex
	recording bool
	entries   []changeEntry
	keys      []byte // holds the keys of the entries
	row       []byte
}

type changeEntry struct {
	ts    op.Timestamp
	space op.Space
	key   []byte
}

// head orders entries by the rows that they belong to.
func (e *changeEntry) head() uint64 { return uint64(e.space)<<48 | uint64(e.ts>>op.CounterBits) }

// Begin starts to write versions to a store. The caller must call Flush before readers may use the
// versions, and End after it has committed them.
func (w *ChangeWriter) Begin(s *Store) {
	x := &s.changes
	w.index, w.entries, w.keys = x, w.entries[:0], w.keys[:0]
	w.recording = x.started.Load()
	if w.recording {
		return
	}
	// Either this writer sees Start, or Drained sees this writer.
	x.unrecorded.Add(1)
	w.recording = x.started.Load()
	if w.recording {
		x.unrecorded.Add(-1)
	}
}

// End ends what Begin has started.
func (w *ChangeWriter) End() {
	if !w.recording {
		w.index.unrecorded.Add(-1)
	}
	if cap(w.keys)+cap(w.entries)*changeEntryBytes > changeWriterBytes/16 {
		*w = ChangeWriter{} // every replica keeps a writer
	}
}

// Add adds a version, if the index needs it.
func (w *ChangeWriter) Add(n op.Name, ts op.Timestamp) error {
	if !w.recording || !ChangeIndexed(n.Space) || uint64(ts) <= w.index.floor.Load() {
		return nil
	}
	w.keys = append(w.keys, n.Key...)
	w.entries = append(w.entries, changeEntry{ts, n.Space, w.keys[len(w.keys)-len(n.Key):]})
	if len(w.keys)+len(w.entries)*changeEntryBytes < changeWriterBytes {
		return nil
	}
	return w.Flush()
}

// Flush commits the versions that were added.
func (w *ChangeWriter) Flush() error {
	if len(w.entries) == 0 {
		return nil
	}
	slices.SortFunc(w.entries, func(a, b changeEntry) int { return cmp.Compare(a.head(), b.head()) })
	load := w.index.store.NewLoad()
	defer load.Close()
	for rest := w.entries; len(rest) > 0; {
		first := &rest[0]
		row := append(w.row[:0], changeFormat)
		for ; len(rest) > 0 && rest[0].head() == first.head() && len(row) < changeRowBytes; rest = rest[1:] {
			row = binary.BigEndian.AppendUint16(row, uint16(rest[0].ts&counterMask))
			row = append(binary.AppendUvarint(row, uint64(len(rest[0].key))), rest[0].key...)
		}
		w.row = row
		pair := appendChangeHead(make([]byte, 0, changeKeyBytes+len(row)), first.space, first.ts)
		pair = append(binary.BigEndian.AppendUint64(pair, maphash.Bytes(hashSeed, row)), row...)
		if err := load.Set(pair[:changeKeyBytes:changeKeyBytes], pair[changeKeyBytes:]); err != nil {
			return err
		}
	}
	w.entries, w.keys = w.entries[:0], w.keys[:0]
	return load.EndRun()
}
