package mvcc

import (
	"bytes"
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

var (
	// ErrNeedsTime is returned when a read at Latest meets a version with an expiry, which can only
	// be evaluated against a timestamp. The caller repeats the read at a fresh timestamp. See also
	// AssumeLive.
	ErrNeedsTime = errors.New("mvcc: the read needs a timestamp")
	// ErrCollected is returned when the value of the version that a read selects is no longer
	// stored.
	ErrCollected = errors.New("mvcc: the version was collected")
	errReadOnly  = errors.New("mvcc: cannot write to a read-only view")
)

// Latest is the read timestamp that selects the current version.
const Latest op.Timestamp = 0

// At is the read-only View of the state at a timestamp, or of the current state for Latest. Its
// Reader must contain every write at or below the timestamp, except for unresolved intents. It is
// not safe for concurrent use.
type At struct {
	r              Reader
	at             op.Timestamp
	omitValues     bool   // omit values
	stringBytesMax uint32 // see OmitStringsAbove
	rules          op.ClusterVersion
	onHidden       func(op.Name) (more bool) // may be nil
	key            [keyBytes]byte            // holds the storage key of a short name during a lookup
	// replaced is set when a read has had to search the history. The next name of a listing is then likely to need that too.
	replaced bool
}

// keyBytes is enough room for most storage keys.
const keyBytes = 96

// NewAt returns the view of r at a timestamp.
func NewAt(r Reader, at op.Timestamp) *At { return &At{r: r, at: at} }

// WithoutValues makes reads omit values, so they succeed even if a value is no longer stored.
func (a *At) WithoutValues() *At {
	a.omitValues = true
	return a
}

// OmitStringsAbove makes reads leave out the longer strings of keys, and set Record.OmittedBytes. 0 means no limit. Unlike
// after WithoutValues, a read fails if the value is no longer stored.
func (a *At) OmitStringsAbove(bytes uint32) { a.stringBytesMax = bytes }

// OnHidden makes scans call fn for each name that they read and omit because a Flush hides it. A scan ends if fn
// returns false.
func (a *At) OnHidden(fn func(op.Name) (more bool)) { a.onHidden = fn }

// WithVersion sets what Version returns.
func (a *At) WithVersion(v op.ClusterVersion) *At {
	a.rules = v
	return a
}

// Version returns the cluster version whose rules the read must follow.
func (a *At) Version() op.ClusterVersion { return a.rules }

// Now returns the read timestamp, or op.MaxTimestamp for Latest.
func (a *At) Now() op.Timestamp {
	if a.at == Latest {
		return op.MaxTimestamp
	}
	return a.at
}

// Get returns the live version of a name at the read timestamp.
func (a *At) Get(n op.Name) (Record, bool, error) {
	s, err := a.version(n)
	if err != nil {
		return Record{}, false, err
	}
	return a.evaluate(n, s)
}

// GetPart is Get for a caller that needs only the bytes first to last of the value, which part derives from the value's
// size. If one chunk holds them, the Value is that chunk, which begins at offset.
func (a *At) GetPart(n op.Name, part func(size int) (first, last uint64)) (_ Record, offset uint64, live bool, err error) {
	s, err := a.version(n)
	first, last := part(len(s.Value) + int(s.chunks))
	if err == nil && first < s.chunks && first/chunkBytes == last/chunkBytes {
		offset = first - first%chunkBytes
		s.Value, err = readChunk(a.r, n, s.TS, uint16(first/chunkBytes))
	}
	if err != nil {
		return Record{}, 0, false, err
	}
	rec, live, err := a.evaluate(n, s)
	return rec, offset, live, err
}

// present reports whether a read at a timestamp finds the version, unless it has expired.
func (s *stored) present(at op.Timestamp) bool { return s.TS > 0 && !s.Deleted && !s.flushedBy(at) }

// evaluate converts the version that a read selected to the read's result.
func (a *At) evaluate(n op.Name, s stored) (Record, bool, error) {
	if !s.present(a.at) {
		return Record{Rev: s.Rev, TS: s.TS}, false, nil
	}
	if s.ExpireAt > 0 && a.at == Latest {
		p, ok := assumeLiveOf(a.r)
		if !ok {
			return Record{}, false, ErrNeedsTime
		}
		p.Expiry = op.EarlierExpiry(p.Expiry, s.ExpireAt)
	}
	if !s.liveAt(a.at) {
		return Record{Rev: s.Rev, TS: s.TS}, false, nil
	}
	if a.omitValues {
		s.Value = nil
		return s.Record, true, nil
	}
	if s.lost {
		return Record{}, false, ErrCollected
	}
	if n.Space == op.SpaceKey { // The pages of a collection have the type of a string too.
		s.omitString(a.stringBytesMax)
	}
	if err := s.loadValue(a.r, n); err != nil {
		return Record{}, false, err
	}
	return s.Record, true, nil
}

// version returns the newest version at or below the read timestamp.
func (a *At) version(n op.Name) (stored, error) {
	s, ok, err := loadKey(a.r, storage.AppendCurrent(a.key[:0], n))
	if err != nil || !ok {
		return stored{}, err
	}
	return a.selectVersion(n, s)
}

// selectVersion returns the visible version, given the current record. It fails on an intent that
// the read might have to see, and searches the history if the current version is too new.
func (a *At) selectVersion(n op.Name, s stored) (stored, error) {
	if s.intent {
		if err := checkIntent(a.r, n, 0, a.Now()); err != nil {
			return stored{}, err
		}
	}
	if a.at == Latest || s.TS <= a.at {
		return s, nil
	}
	a.replaced = true
	return older(a.r, n, a.at)
}

// filedAt returns the version of a name at a timestamp if it is filed, and otherwise one with TS 0. A filed version
// has been replaced, so no intent can affect a read of it. buf is room for a storage key.
func filedAt(r Reader, buf []byte, n op.Name, at op.Timestamp) (stored, error) {
	value, err := r.FiledAt(storage.AppendHistory(buf[:0], n, at))
	if value == nil {
		return stored{}, err
	}
	return decode(value)
}

// older returns the newest version in the history at or below a timestamp.
func older(r Reader, n op.Name, at op.Timestamp) (s stored, err error) {
	s, err = filedAt(r, make([]byte, keyBytes), n, at)
	if s.TS > 0 || err != nil {
		return s, err
	}
	err = scanHistory(r, n, at, func(newest stored) (bool, error) {
		s = newest
		s.Value = bytes.Clone(s.Value)
		return false, nil
	})
	return s, err
}

// scanHistory calls fn for the replaced versions of a name at or below a timestamp, newest first. A
// value is valid only during the call.
func scanHistory(r Reader, n op.Name, upTo op.Timestamp, fn func(stored) (more bool, err error)) error {
	end := storage.PrefixEnd(nil, storage.AppendHistoryPrefix(nil, n))
	return r.Scan(storage.AppendHistory(nil, n, upTo), end, false, false, func(_, value []byte) (bool, error) {
		s, err := decode(value)
		if err != nil {
			return false, err
		}
		return fn(s)
	})
}

// Seen returns the version of a name that the read selects, live or not. An expired or flushed version has
// that time as ExpireAt, and no value. It returns ErrCollected if the value was not retained.
func (a *At) Seen(n op.Name) (op.ReadVersion, Record, error) {
	s, err := a.version(n)
	if err != nil {
		return op.ReadVersion{}, Record{}, err
	}
	rec, live, err := a.evaluate(n, s)
	if err != nil {
		return op.ReadVersion{}, Record{}, err
	}
	if !live && !s.Deleted {
		rec.ExpireAt = s.ExpireAt
	}
	if s.flushedBy(a.at) {
		rec.ExpireAt = s.flushedAt
	}
	return op.ReadVersion{Name: n, TS: s.TS, Live: live}, rec, nil
}

// Scan calls fn for the live names of a space in slot and name order. The arguments are valid only
// during the call.
func (a *At) Scan(sp op.Space, from, to op.Position, fn func(op.Name, Record) (more bool, err error)) error {
	lo, hi := storage.Bounds(storage.KindCurrent, sp, from, to)
	return a.ScanKeys(lo, hi, fn)
}

// ScanKeys is Scan between two storage keys.
func (a *At) ScanKeys(lo, hi []byte, fn func(op.Name, Record) (more bool, err error)) error {
	return a.WalkKeys(lo, hi, nil, fn)
}

// WalkKeys is ScanKeys with a filter, which may be nil. If skip returns a storage key for a name, the scan omits the
// name and continues at that key. It need not call skip for deleted names.
func (a *At) WalkKeys(lo, hi []byte, skip func(op.Name) (to []byte), fn func(op.Name, Record) (more bool, err error)) error {
	return walkCurrent(a.r, lo, hi, a.Now(), a.visitor(skip, fn))
}

// WalkRange is WalkKeys for the names of a range.
func (a *At) WalkRange(s *op.ScannedRange, skip func(op.Name) (to []byte), fn func(op.Name, Record) (more bool, err error)) error {
	return walkRange(a.r, s, a.Now(), a.visitor(skip, fn))
}

func (a *At) visitor(skip func(op.Name) (to []byte), fn func(op.Name, Record) (more bool, err error)) currentFunc {
	return func(n op.Name, value []byte) (to []byte, more bool, err error) {
		if skip != nil {
			to = skip(n)
		}
		if to != nil {
			return to, true, nil
		}
		more, err = a.visitCurrent(n, value, fn)
		return nil, more, err
	}
}

// visitCurrent calls fn with the visible version of a name, if it is live. value is the name's
// encoded current record.
func (a *At) visitCurrent(n op.Name, value []byte, fn func(op.Name, Record) (more bool, err error)) (more bool, err error) {
	s, err := decode(value)
	if err != nil {
		return false, err
	}
	if s, err = a.selectVersion(n, s); err != nil {
		return false, err
	}
	return a.visitVersion(n, s, fn)
}

// visitVersion calls fn with the version that a scan has selected, if it is live.
func (a *At) visitVersion(n op.Name, s stored, fn func(op.Name, Record) (more bool, err error)) (more bool, err error) {
	if a.onHidden != nil && s.flushedBy(a.at) {
		return a.onHidden(n), nil
	}
	r, live, err := a.evaluate(n, s)
	if err != nil || !live {
		return err == nil, err
	}
	return fn(n, r)
}

// ScanVersions calls fn for the current versions of a space that are not tombstones. It ignores
// expiry and intents. The argument is valid only during the call.
func ScanVersions(r Reader, sp op.Space, from, to op.Position, fn func(Version) error) error {
	lo, hi := storage.Bounds(storage.KindCurrent, sp, from, to)
	return walkCurrent(r, lo, hi, op.MaxTimestamp, func(n op.Name, value []byte) ([]byte, bool, error) {
		s, err := decode(value)
		if err == nil && s.TS > 0 && !s.Deleted {
			err = fn(Version{s, n})
		}
		return nil, err == nil, err
	})
}

// ScanCurrent is ScanVersions with whole values.
func ScanCurrent(r Reader, sp op.Space, from, to op.Position, fn func(op.Name, Record) error) error {
	return ScanVersions(r, sp, from, to, func(v Version) error {
		if err := v.Fetch(r); err != nil {
			return err
		}
		return fn(v.Name, v.Record)
	})
}

// CountCurrent returns the number of versions that ScanCurrent would visit.
func CountCurrent(r Reader, sp op.Space, from, to op.Position) (n int64, err error) {
	err = ScanVersions(r, sp, from, to, func(Version) error {
		n++
		return nil
	})
	return n, err
}

// Put, PutExpiry and Delete always fail, because the view is read-only.
func (a *At) Put(op.Name, Record) (Record, error)    { return Record{}, errReadOnly }
func (a *At) PutExpiry(op.Name, op.Timestamp) error  { return errReadOnly }
func (a *At) Delete(op.Name) (rev uint64, err error) { return 0, errReadOnly }

// CurrentTimestamp returns the timestamp of a name's current version, or 0 if there is none.
func CurrentTimestamp(r Reader, n op.Name) (op.Timestamp, error) {
	s, _, err := load(r, n)
	return s.TS, err
}

// AnswersRead reports whether a read at a timestamp selects the version in an encoded current record: the
// version is not newer than that, and the name has no intent. chunksAt is the timestamp under which the
// value's chunks are stored, or 0 if the value is inline.
func AnswersRead(record []byte, at op.Timestamp) (chunksAt op.Timestamp, ok bool) {
	s, err := decode(record)
	if s.chunks > 0 {
		chunksAt = s.TS
	}
	return chunksAt, err == nil && !s.intent && s.TS > 0 && s.TS <= at
}

// Inline returns a copy of an encoded record that contains the value from its stored chunk. It returns
// nil unless the chunk is the whole value. The result is for reads, and must not be stored.
func Inline(record, chunk []byte) []byte {
	s, err := decode(record)
	if err != nil || uint64(len(chunk)) != 1+s.chunks || chunk[0] != recordFormat {
		return nil
	}
	s.chunks, s.Value = 0, chunk[1:]
	return s.encode()
}
