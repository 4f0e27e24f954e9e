package mvcc

import (
	"bytes"
	"crypto/sha256"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Current returns the newest version of a name, even if it is a tombstone or has expired. Its TS is
// 0 if there is none. A flushed version is a tombstone. An intent on the name is an *IntentError.
// stringBytesMax works as in At.OmitStringsAbove.
func Current(r Reader, n op.Name, stringBytesMax uint32) (Record, error) {
	s, _, err := load(r, n)
	if err != nil {
		return Record{}, err
	}
	if s.intent {
		return Record{}, blocked(r, n)
	}
	if s.flushedAt != 0 {
		return Record{TS: s.TS, Rev: s.Rev, Type: s.Type, Deleted: true}, nil
	}
	s.omitString(stringBytesMax)
	err = s.loadValue(r, n)
	return s.Record, err
}

// Successor returns the version of a name that replaced the one written at ts. It may be a tombstone.
func Successor(r Reader, n op.Name, ts op.Timestamp) (Record, error) {
	s, err := successor(r, n, ts)
	if err == nil {
		err = s.loadValue(r, n)
	}
	return s.Record, err
}

// ReplacedAt returns the timestamp of the Successor, or 0 if there is none.
func ReplacedAt(r Reader, n op.Name, ts op.Timestamp) (op.Timestamp, error) {
	s, err := successor(r, n, ts)
	if err != nil || s.TS <= ts {
		return 0, err
	}
	return s.TS, nil
}

// successor returns the oldest version above ts, or the current one if there is none.
func successor(r Reader, n op.Name, ts op.Timestamp) (stored, error) {
	s, _, err := load(r, n)
	if err != nil || s.TS <= ts {
		return s, err
	}
	lo, hi := storage.AppendHistoryPrefix(nil, n), storage.AppendHistory(nil, n, ts)
	err = r.Scan(lo, hi, true, false, func(_, value []byte) (_ bool, err error) {
		s, err = decode(bytes.Clone(value))
		return false, err
	})
	return s, err
}

// LiveAt reports whether a version that Current returned is present at a timestamp.
func (r *Record) LiveAt(t op.Timestamp) bool {
	return r.TS > 0 && !r.Deleted && (r.ExpireAt == 0 || r.ExpireAt > t)
}

// Digest identifies the result of View.Get for a name, except for its timestamp. Only the revisions
// of keys are visible to clients, so only they count.
func Digest(n op.Name, r Record, live bool) []byte {
	if n.Space != op.SpaceKey {
		r.Rev = 0
	}
	if !live {
		r = Record{Rev: r.Rev}
	}
	var room [48]byte
	head := codec.AppendBool(codec.AppendBool(room[:0], live), r.NoRev)
	h := sha256.New()
	h.Write(codec.AppendUint(head, r.Rev, uint64(r.Type), uint64(r.ExpireAt), uint64(r.Lease)))
	h.Write(r.Value)
	return h.Sum(nil)
}
