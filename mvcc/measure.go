package mvcc

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// HistoryMeter visits all old versions in a store, a page at a time. The zero value starts at the
// first one. Each page may be read from another snapshot.
type HistoryMeter struct {
	// last is the key of the version visited last.
	last []byte
}

// Next calls fn for up to limit versions, with the size of each and the timestamp of the version
// that replaced it. MVCC GC can remove the version once the safe point has reached that timestamp.
// Next returns false after the last version.
func (m *HistoryMeter) Next(r Reader, limit int, fn func(replaced op.Timestamp, bytes int64)) (more bool, err error) {
	lo := []byte{byte(storage.KindHistory)}
	hi := storage.PrefixEnd(nil, lo)
	if m.last != nil {
		lo = append(bytes.Clone(m.last), 0)
	}
	err = r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		if more = limit == 0; more {
			return false, nil
		}
		limit--
		replaced, err := m.successor(r, key)
		if err != nil {
			return false, err
		}
		v, err := decode(value)
		if err != nil {
			return false, err
		}
		fn(replaced, int64(len(key)+len(value))+int64(v.chunks))
		m.last = append(m.last[:0], key...)
		return true, nil
	})
	return more, err
}

// successor returns the timestamp of the next newer version. Versions are stored newest first.
func (m *HistoryMeter) successor(r Reader, key []byte) (op.Timestamp, error) {
	if n := len(key) - 8; n > 0 && len(m.last) == len(key) && bytes.Equal(m.last[:n], key[:n]) {
		return op.Timestamp(^binary.BigEndian.Uint64(m.last[n:])), nil
	}
	name, _, err := storage.ParseHistory(key)
	if err != nil {
		return 0, err
	}
	cur, _, err := load(r, name)
	return cur.TS, err
}
