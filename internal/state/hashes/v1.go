package hashes

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/state/keys"
	"kahuna/mvcc"
)

// runV1 is Run at cluster version 1, where a hash is one value (see codec.go) that every change
// rewrites.
func runV1(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.HashSet:
		res, err = setV1(v, o)
	case *op.HashDelete:
		res, err = deleteV1(v, o)
	case *op.HashIncr:
		res, err = incrV1(v, o)
	case *op.HashIncrFloat:
		res, err = incrFloatV1(v, o)
	case *op.HashGet:
		res, err = getV1(v, o)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}

// change computes the new encoded hash from the old one, which is nil for a missing key and must
// not be modified. An empty next deletes the key. If write is false, the key is left alone.
type change func(old []byte) (next []byte, write bool, res op.Result, err error)

// modify changes a hash and keeps its expiry time. maxBytes limits the encoded size.
func modify(v mvcc.View, key []byte, maxBytes uint64, f change) (op.Result, error) {
	n := op.Key(key)
	cur, found, err := v.Get(n)
	if err != nil {
		return op.Result{}, err
	}
	if found && cur.Type != op.TypeHash {
		return op.Result{Status: op.WrongType}, nil
	}
	next, write, res, err := f(cur.Value)
	switch {
	case err != nil || !write:
		return res, err
	case len(next) == 0:
		res.Rev, err = v.Delete(n)
	case uint64(len(next)) > maxBytes && len(next) > len(cur.Value):
		return op.Result{Status: op.TooLarge}, nil
	default:
		cur, err = v.Put(n, mvcc.Record{Type: op.TypeHash, Value: next, ExpireAt: cur.ExpireAt})
		res.Rev = cur.Rev
	}
	res.Done = true
	return res, err
}

func refuse(s op.Status) ([]byte, bool, op.Result, error) {
	return nil, false, op.Result{Status: s}, nil
}

// setV1 sets fields. If a field is listed twice, the last value wins.
func setV1(v mvcc.View, o *op.HashSet) (op.Result, error) {
	return modify(v, o.Key, o.MaxBytes, func(old []byte) ([]byte, bool, op.Result, error) {
		next, added, err := set(old, o.Fields)
		if err != nil || o.IfNone && added < len(o.Fields) {
			return nil, false, op.Result{}, err
		}
		return next, len(o.Fields) > 0, op.Result{Int: int64(added)}, nil
	})
}

// deleteV1 deletes fields and counts those that existed.
func deleteV1(v mvcc.View, o *op.HashDelete) (op.Result, error) {
	return modify(v, o.Key, 0, func(old []byte) ([]byte, bool, op.Result, error) {
		next, removed, err := remove(old, o.Fields)
		return next, removed > 0, op.Result{Int: int64(removed)}, err
	})
}

// incrV1 adds to the integer in a field.
func incrV1(v mvcc.View, o *op.HashIncr) (op.Result, error) {
	return modify(v, o.Key, o.MaxBytes, func(old []byte) ([]byte, bool, op.Result, error) {
		was, found, err := find(old, o.Field)
		if err != nil {
			return nil, false, op.Result{}, err
		}
		text, sum, status := keys.AddInt(was, found, o.Delta)
		if status != op.OK {
			return refuse(status)
		}
		next, _, err := set(old, []op.Field{{Name: o.Field, Value: text}})
		return next, true, op.Result{Int: sum}, err
	})
}

// incrFloatV1 adds to the number in a field, as keys.IncrFloat does.
func incrFloatV1(v mvcc.View, o *op.HashIncrFloat) (op.Result, error) {
	return modify(v, o.Key, o.MaxBytes, func(old []byte) ([]byte, bool, op.Result, error) {
		was, found, err := find(old, o.Field)
		if err != nil {
			return nil, false, op.Result{}, err
		}
		text, status := keys.AddFloat(was, found, o.Delta)
		if status != op.OK {
			return refuse(status)
		}
		next, _, err := set(old, []op.Field{{Name: o.Field, Value: text}})
		return next, true, op.Result{Value: text}, err
	})
}

// getV1 reads some fields or the whole hash.
func getV1(v mvcc.View, o *op.HashGet) (op.Result, error) {
	cur, found, err := v.Get(op.Key(o.Key))
	if err != nil {
		return op.Result{}, err
	}
	if found && cur.Type != op.TypeHash {
		return op.Result{Status: op.WrongType}, nil
	}
	items, count, err := pick(cur.Value, o.Fields, o.MaxBytes)
	if err != nil {
		return op.Result{}, err
	}
	if items == nil && len(o.Fields) > 0 {
		return op.Result{Status: op.TooLarge}, nil
	}
	res := op.Result{Found: found, Int: int64(count), Items: items, Rev: cur.Rev, TS: cur.TS, ExpireAt: cur.ExpireAt}
	if !found {
		res.Rev, res.TS = 0, 0
	}
	if found && o.Whole {
		res.Value = bytes.Clone(cur.Value)
	}
	return res, nil
}
