package fsm

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// metaPageBytesMax limits the size of a MetaList result.
const metaPageBytesMax = 4 << 20

// metaPut writes or deletes a metadata entry. All versions come from one counter, so an entry that
// is deleted and created again never repeats a version.
func metaPut(b mvcc.Batch, o *op.MetaPut) (op.Result, error) {
	key := metaEntryKey(o.Key)
	value, version, found, err := loadMetaEntry(b, key)
	if err != nil {
		return op.Result{}, err
	}
	if !o.Any && version != o.IfVersion {
		return op.Result{Found: found, Value: clip(value), Rev: version}, nil
	}
	if o.Delete && !found {
		return op.Result{Done: true}, nil
	}
	last, err := loadMetaNumber(b, metaVersion)
	if err != nil {
		return op.Result{}, err
	}
	next := last + 1
	b.Set(storage.AppendMeta(nil, metaVersion), binary.BigEndian.AppendUint64([]byte{metaFormat}, next))
	if o.Delete {
		b.Delete(key)
	} else {
		b.Set(key, append(binary.BigEndian.AppendUint64([]byte{metaFormat}, next), o.Value...))
	}
	return op.Result{Done: true, Rev: next}, nil
}

func metaEntryKey(name []byte) []byte {
	return append(storage.AppendMeta(nil, metaEntry), name...)
}

// loadMetaEntry reads a metadata entry. The value aliases the reader's memory.
func loadMetaEntry(r mvcc.Reader, key []byte) (value []byte, version uint64, found bool, err error) {
	v, found, err := r.Get(key)
	if err != nil || !found {
		return nil, 0, false, err
	}
	value, version, err = parseMetaEntry(v)
	return value, version, true, err
}

func parseMetaEntry(v []byte) ([]byte, uint64, error) {
	if len(v) < 9 || v[0] != metaFormat {
		return nil, 0, mvcc.ErrDamaged
	}
	return v[9:], binary.BigEndian.Uint64(v[1:]), nil
}

func metaGet(r mvcc.Reader, o *op.MetaGet) (op.Result, error) {
	value, version, found, err := loadMetaEntry(r, metaEntryKey(o.Key))
	return op.Result{Found: found, Value: clip(value), Rev: version}, err
}

func metaList(r mvcc.Reader, o *op.MetaList) (res op.Result, err error) {
	lo := metaEntryKey(o.Prefix)
	hi := storage.PrefixEnd(nil, lo)
	if after := metaEntryKey(o.After); bytes.Compare(after, lo) >= 0 {
		lo = append(after, 0)
	}
	res.Done = true
	size := 0
	err = storage.ScanLive(r, lo, hi, func(key, v []byte) (bool, error) {
		if uint32(len(res.Items)) >= max(o.Limit, 1) || size > metaPageBytesMax {
			res.Done = false
			return false, nil
		}
		value, version, err := parseMetaEntry(v)
		if err != nil {
			return false, err
		}
		size += len(key) + len(value)
		res.Items = append(res.Items, op.Item{Key: clip(key[2:]), Value: clip(value), Rev: version})
		return true, nil
	})
	return res, err
}

// Key prefixes of the meta group's data.
const (
	metaTimestampBound byte = 1 // the timestamp oracle's upper bound
	// metaVersion holds the last version given to a metadata entry, and metaEntry prefixes the
	// entries. 2 and 3 are retired.
	metaVersion byte = 4
	metaEntry   byte = 5
)

const metaFormat = 1

// raiseTimestampBound raises the bound. It never lowers it.
func raiseTimestampBound(b mvcc.Batch, o *op.TimestampBound) (op.Result, error) {
	bound, err := TimestampBound(b)
	if err != nil {
		return op.Result{}, err
	}
	if o.Until > bound {
		bound = o.Until
		b.Set(storage.AppendMeta(nil, metaTimestampBound), binary.BigEndian.AppendUint64([]byte{metaFormat}, uint64(bound)))
	}
	return op.Result{Done: true, TS: bound}, nil
}

// TimestampBound reads the timestamp oracle's upper bound, or 0 if none was ever set.
func TimestampBound(r mvcc.Reader) (op.Timestamp, error) {
	bound, err := loadMetaNumber(r, metaTimestampBound)
	return op.Timestamp(bound), err
}

// loadMetaNumber reads a row that has the format of an entry without a value, or 0 if it is absent.
func loadMetaNumber(r mvcc.Reader, what byte) (uint64, error) {
	rest, n, _, err := loadMetaEntry(r, storage.AppendMeta(nil, what))
	if len(rest) > 0 {
		return 0, mvcc.ErrDamaged
	}
	return n, err
}
