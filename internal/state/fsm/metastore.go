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
	last, _, err := loadMeta(b, metaVersion)
	if err != nil {
		return op.Result{}, err
	}
	next := uint64(1)
	if len(last) == 8 {
		next = binary.BigEndian.Uint64(last) + 1
	}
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
	err = r.Scan(lo, hi, false, false, func(key, v []byte) (bool, error) {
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
