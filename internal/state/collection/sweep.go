package collection

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// LivePrefix returns the prefix of the Name.Sub of a key's pages, or nil if it has none. All other
// pages under the key are abandoned.
func LivePrefix(v mvcc.View, key []byte) ([]byte, error) {
	rec, found, err := v.Get(op.Key(key))
	if err != nil || !found || !IsHead(rec.Type, rec.Value) {
		return nil, err
	}
	h, err := decodeHead(rec.Value)
	if err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, h.generation), nil
}

// Sweep deletes abandoned pages, except staged ones that may still be committed. These are ordinary
// deletions, so reads of the past still find the pages until MVCC GC removes them.
func Sweep(v mvcc.View, o *op.SweepPages) (op.Result, error) {
	live, err := LivePrefix(v, o.Key)
	if err != nil {
		return op.Result{}, err
	}
	res := op.Result{Done: true}
	for _, sub := range o.Subs {
		if live != nil && bytes.HasPrefix(sub, live) || StagedPrefix(sub, v.Now()) != nil {
			continue
		}
		name := op.Name{Space: op.SpacePage, Key: o.Key, Sub: sub}
		_, found, err := v.Get(name)
		if err == nil && found {
			res.Int++
			_, err = v.Delete(name)
		}
		if err != nil {
			return op.Result{}, err
		}
	}
	return res, nil
}
