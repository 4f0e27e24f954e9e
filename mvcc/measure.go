package mvcc

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// MeasuredReader is what a HistoryMeter reads. storage.Snapshot implements it.
type MeasuredReader interface {
	UnfiledReader
	Walk(lo, hi []byte, fn func(key, value []byte) (to []byte, more bool, err error)) error
	MeasureFiled(fn func(replaced op.Timestamp, bytes int64)) error
}

// HistoryMeter visits the change index and all old versions in a store, a page at a time. The zero
// value starts at the first one. Each page may be read from another snapshot.
type HistoryMeter struct {
	// last is the key of the version visited last.
	last []byte
}

// Next calls fn, in no particular order, for up to limit versions, with the size of each and the
// timestamp of the version that replaced it. MVCC GC can remove the version once the safe point has
// reached that timestamp. A row of the change index counts as a version that was replaced at once.
// The last page adds estimates for all filed versions, and returns false.
func (m *HistoryMeter) Next(r MeasuredReader, limit int, fn func(replaced op.Timestamp, bytes int64)) (more bool, err error) {
	var newest []newestVersion
	visit := func(key, value []byte) (bool, error) {
		if more = limit == 0; more {
			return false, nil
		}
		limit--
		size := int64(len(key) + len(value))
		defer func() { m.last = append(m.last[:0], key...) }()
		if storage.Kind(key[0]) == storage.KindChange {
			fn(storage.ChangeTime(key).Add(1), size)
			return true, nil
		}
		v, err := decode(value)
		if err != nil {
			return false, err
		}
		size += int64(v.chunks)
		// Versions are stored newest first.
		if n := len(key) - 8; n > 0 && len(m.last) == len(key) && bytes.Equal(m.last[:n], key[:n]) {
			fn(op.Timestamp(^binary.BigEndian.Uint64(m.last[n:])), size)
			return true, nil
		}
		name, _, err := storage.ParseHistory(key)
		newest = append(newest, newestVersion{storage.AppendCurrent(nil, name), size})
		return err == nil, err
	}
	for _, kind := range []storage.Kind{storage.KindChange, storage.KindHistory} {
		lo, hi := []byte{byte(kind), 0}, []byte{byte(kind) + 1}
		if bytes.Compare(m.last, lo) > 0 {
			lo = append(bytes.Clone(m.last), 0)
		}
		if err := r.ScanUnfiled(lo, hi, visit); err != nil {
			return false, err
		}
		if more {
			break
		}
	}
	if !more {
		if err := r.MeasureFiled(fn); err != nil {
			return false, err
		}
	}
	return more, measureNewest(r, newest, fn)
}

// newestVersion is the old version of a name that the current record has replaced.
type newestVersion struct {
	current []byte // the key of that record
	bytes   int64
}

// measureNewest calls fn for versions that are in the order of their names. One walk over the current
// records costs a fraction of a lookup for each.
func measureNewest(r MeasuredReader, versions []newestVersion, fn func(replaced op.Timestamp, bytes int64)) error {
	if len(versions) == 0 {
		return nil
	}
	end := append(bytes.Clone(versions[len(versions)-1].current), 0)
	err := r.Walk(versions[0].current, end, func(key, value []byte) ([]byte, bool, error) {
		for ; len(versions) > 0 && bytes.Compare(versions[0].current, key) <= 0; versions = versions[1:] {
			var current stored
			if bytes.Equal(versions[0].current, key) {
				var err error
				if current, err = decode(value); err != nil {
					return nil, false, err
				}
			}
			fn(current.TS, versions[0].bytes)
		}
		if len(versions) == 0 {
			return nil, false, nil
		}
		return versions[0].current, true, nil
	})
	if err == nil {
		for _, v := range versions { // Their replica is being cleared.
			fn(0, v.bytes)
		}
	}
	return err
}
