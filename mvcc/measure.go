package mvcc

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// HistoryMeter visits the change index and all old versions in a store, a page at a time. The zero
// value starts at the first one. Each page may be read from another snapshot.
type HistoryMeter struct {
	// last is the key of the version visited last.
	last []byte
}

// Next calls fn for up to limit versions, with the size of each and the timestamp of the version
// that replaced it. MVCC GC can remove the version once the safe point has reached that timestamp.
// A row of the change index counts as a version that was replaced at once. Next returns false after
// the last version.
func (m *HistoryMeter) Next(r Reader, limit int, fn func(replaced op.Timestamp, bytes int64)) (more bool, err error) {
	visit := func(key, value []byte) (bool, error) {
		if more = limit == 0; more {
			return false, nil
		}
		limit--
		replaced, chunks, err := m.measure(r, key, value)
		if err != nil {
			return false, err
		}
		fn(replaced, int64(len(key)+len(value))+chunks)
		m.last = append(m.last[:0], key...)
		return true, nil
	}
	for _, kind := range []storage.Kind{storage.KindChange, storage.KindHistory} {
		lo, hi := []byte{byte(kind), 0}, []byte{byte(kind) + 1}
		if bytes.Compare(m.last, lo) > 0 {
			lo = append(bytes.Clone(m.last), 0)
		}
		if err := r.Scan(lo, hi, false, false, visit); err != nil || more {
			return more, err
		}
	}
	return false, nil
}

// measure returns the timestamp from which a row is garbage, and the size of its chunks.
func (m *HistoryMeter) measure(r Reader, key, value []byte) (replaced op.Timestamp, chunks int64, err error) {
	if storage.Kind(key[0]) == storage.KindChange {
		return storage.ChangeTime(key).Add(1), 0, nil
	}
	v, err := decode(value)
	if err != nil {
		return 0, 0, err
	}
	replaced, err = m.successor(r, key)
	return replaced, int64(v.chunks), err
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
