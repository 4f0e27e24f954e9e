// Package hashes implements HSET, HDEL, HINCRBY and the other hash operations as pure functions
// over an mvcc.View. The same functions run in a log entry, in a Multi and on a transaction's
// working set. Package collection stores the fields.
//
// Invariants:
//
//  1. An operation whose status is not OK, or whose Done is false, has changed nothing.
//  2. A hash has at least one field. Deleting the last field deletes the key.
//  3. Fields keep their insertion order. A field that is deleted and set again comes last.
//  4. Changes keep the expiry time.
//
// An error comes from the View or reports a corrupt value. Results hold copies.
package hashes

import (
	"bytes"
	"strconv"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/keys"
	"kahuna/mvcc"
)

// Run runs an operation on a hash. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	var rule func(*collection.Hash) op.Result
	switch o := o.(type) {
	case *op.HashSet:
		rule = limitedV1(v, o.MaxBytes, func(h *collection.Hash) op.Result { return setFields(h, o) })
	case *op.HashDelete:
		rule = func(h *collection.Hash) op.Result { return deleteFields(h, o) }
	case *op.HashIncr:
		rule = limitedV1(v, o.MaxBytes, func(h *collection.Hash) op.Result { return incr(h, o) })
	case *op.HashIncrFloat:
		rule = limitedV1(v, o.MaxBytes, func(h *collection.Hash) op.Result { return incrFloat(h, o) })
	case *op.HashGet:
		rule = func(h *collection.Hash) op.Result { return get(h, o) }
	default:
		return op.Result{}, false, nil
	}
	res, err = collection.UseHash(v, o.Target().Key, rule)
	return res, true, err
}

// setFields sets fields. If a field is listed twice, the last value wins.
func setFields(h *collection.Hash, o *op.HashSet) (res op.Result) {
	if o.IfNone {
		listed := map[string]bool{}
		for _, f := range o.Fields {
			_, exists := h.ValueLen(f.Name)
			if exists || listed[string(f.Name)] {
				return op.Result{}
			}
			listed[string(f.Name)] = true
		}
	}
	for _, f := range o.Fields {
		if h.Set(f.Name, f.Value) {
			res.Int++
		}
	}
	return res
}

func deleteFields(h *collection.Hash, o *op.HashDelete) (res op.Result) {
	for _, field := range o.Fields {
		if h.Delete(field) {
			res.Int++
		}
	}
	return res
}

func incr(h *collection.Hash, o *op.HashIncr) op.Result {
	was, found := h.Get(o.Field)
	text, sum, status := keys.AddInt(was, found, o.Delta)
	if status != op.OK {
		return op.Result{Status: status}
	}
	h.Set(o.Field, text)
	return op.Result{Int: sum}
}

func incrFloat(h *collection.Hash, o *op.HashIncrFloat) op.Result {
	was, found := h.Get(o.Field)
	text, status := keys.AddFloat(was, found, o.Delta)
	if status != op.OK {
		return op.Result{Status: status}
	}
	h.Set(o.Field, text)
	return op.Result{Value: text}
}

// get reads some fields or the whole hash.
func get(h *collection.Hash, o *op.HashGet) op.Result {
	var res op.Result
	if cur, found := h.Record(); found {
		res = op.Result{Found: true, Int: int64(h.Len()), Rev: cur.Rev, TS: cur.TS, ExpireAt: cur.ExpireAt}
	}
	if len(o.Fields) > 0 {
		res.Items = make([]op.Item, len(o.Fields))
	}
	size := uint64(0)
	for i, field := range o.Fields {
		value, found := valueOf(h, field, o.NoValues)
		size += uint64(len(value))
		if size > o.MaxBytes {
			return op.Result{Status: op.TooLarge}
		}
		res.Items[i].Deleted = !found
		if len(value) > 0 {
			res.Items[i].Value = bytes.Clone(value)
		}
	}
	if o.Whole {
		res.Value = h.Flat(!o.NoValues)
	}
	return res
}

// valueOf returns the value of a field or, with length, its length in decimal.
func valueOf(h *collection.Hash, field []byte, length bool) (value []byte, found bool) {
	if !length {
		return h.Get(field)
	}
	n, found := h.ValueLen(field)
	return strconv.AppendInt(nil, int64(n), 10), found
}
