package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Flush hides all keys of some databases in constant time. A version that is older than the flush is
// absent from the flush's timestamp on, like one that expires then. It stays the current version until
// it is overwritten or the leader deletes it.
//
// A reader adds the timestamp to the current records that it returns. The version keeps it when it
// moves to the history, so the Flush can be dropped when no hidden version is current any more.
type Flush struct {
	At        op.Timestamp
	Databases op.DatabaseSet
}

// Flushes lists the flushes of a partition whose keys are not all deleted yet, oldest first.
type Flushes []Flush

// HiddenAt returns the timestamp of the first flush that hides a version, or 0 if none does.
func (all Flushes) HiddenAt(n op.Name, written op.Timestamp) op.Timestamp {
	for _, f := range all {
		if n.Space == op.SpaceKey && written < f.At && f.Databases.Has(op.DatabaseOf(n.Key)) {
			return f.At
		}
	}
	return 0
}

// WithFlushTime returns a raw value with the timestamp of the flush that hides it. Any other value is unchanged.
func (all Flushes) WithFlushTime(key, value []byte) []byte {
	if len(all) == 0 || len(value) == 0 || storage.Kind(key[0]) != storage.KindCurrent {
		return value
	}
	n, s, err := decodeCurrent(key, value)
	if err != nil || s.TS == 0 || s.Deleted || s.flushedAt != 0 {
		return value // The caller reports damage.
	}
	s.flushedAt = all.HiddenAt(n, s.TS)
	if s.flushedAt == 0 {
		return value
	}
	return s.encode()
}

// Reader returns a reader that applies WithFlushTime to the values of r.
func (all Flushes) Reader(r Reader) Reader {
	if len(all) == 0 {
		return r
	}
	return &flushReader{r, all}
}

type flushReader struct {
	r       Reader
	flushes Flushes
}

func (f *flushReader) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := f.r.Get(key)
	return f.flushes.WithFlushTime(key, value), ok, err
}

func (f *flushReader) FiledAt(key []byte) ([]byte, error) { return f.r.FiledAt(key) }

func (f *flushReader) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	return f.r.Scan(lo, hi, reverse, keysOnly, func(key, value []byte) (bool, error) { return fn(key, f.flushes.WithFlushTime(key, value)) })
}

func (f *flushReader) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	return f.r.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) { return fn(key, f.flushes.WithFlushTime(key, value)) })
}

// lastFlush returns the timestamp of the last Flush at or below a timestamp that r applies to a range, or 0.
func lastFlush(r Reader, s *op.ScannedRange, at op.Timestamp) (last op.Timestamp) {
	reader, ok := r.(*flushReader)
	if !ok || s.Space != op.SpaceKey {
		return 0
	}
	for _, f := range reader.flushes {
		if f.At <= at && f.Databases.Has(op.DatabaseOf(s.Prefix)) {
			last = f.At
		}
	}
	return last
}

// Flushing reports whether a Flush may hide current records of a range from the view.
func (a *At) Flushing(s *op.ScannedRange) bool { return lastFlush(a.r, s, a.Now()) != 0 }

// hasFlushTime reports whether an encoded record has the timestamp of a Flush.
func hasFlushTime(value []byte) bool { return len(value) > 2 && value[2]&typeFlushed != 0 }

// flushedBy reports whether a flush hides the version at a timestamp, which may be Latest.
func (s *stored) flushedBy(t op.Timestamp) bool {
	return s.flushedAt != 0 && (t == Latest || t >= s.flushedAt)
}

// flushTombstone returns the deletion that the version's flush stands for.
func (s *stored) flushTombstone() stored {
	return stored{TS: s.flushedAt, Rev: s.Rev, Type: s.Type, Deleted: true}
}

// FindHidden calls fn for the keys from lo to hi whose current version is hidden, and for those with an
// intent that may still become such a version. It calls stop before each key and ends if stop returns
// true. The arguments of both callbacks are valid only during the call.
func (all Flushes) FindHidden(r Reader, lo, hi []byte, stop func(op.Name) bool, fn func(n op.Name, current op.Timestamp)) error {
	return walkCurrent(r, lo, hi, op.MaxTimestamp, func(n op.Name, value []byte) ([]byte, bool, error) {
		s, err := decode(value)
		if err != nil || stop(n) {
			return nil, false, err
		}
		hidden := s.TS > 0 && !s.Deleted && all.HiddenAt(n, s.TS) != 0
		if !hidden && s.intent {
			i, err := loadIntent(r, n)
			if err != nil {
				return nil, false, err
			}
			hidden = all.HiddenAt(n, i.Prewritten) != 0
		}
		if hidden {
			fn(op.Key(bytes.Clone(n.Key)), s.TS)
		}
		return nil, true, nil
	})
}
