package keys

import (
	"math"
	"strconv"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// change computes a key's new value from its record, whose value is nil for a missing key. Nothing else
// may refer to next. If write is false, the key is left alone.
type change func(cur mvcc.Record, found bool) (next []byte, write bool, res op.Result)

// editable returns the value of a record for a change, padded with zeros to at least size bytes.
func editable(cur mvcc.Record, size int) []byte {
	size = max(size, len(cur.Value))
	if cur.Editable {
		return append(cur.Value, make([]byte, size-len(cur.Value))...)
	}
	next := make([]byte, size)
	copy(next, cur.Value)
	return next
}

// modify changes a string and keeps its expiry time and lease.
func modify(v mvcc.View, key []byte, f change) (op.Result, error) {
	n := op.Key(key)
	cur, found, err := v.Get(n)
	if err != nil {
		return op.Result{}, err
	}
	if found && cur.Type != op.TypeString {
		return op.Result{Status: op.WrongType}, nil
	}
	next, write, res := f(cur, found)
	if !write {
		return res, nil
	}
	rec, err := v.Put(n, mvcc.Record{Type: op.TypeString, Value: next, Editable: true, ExpireAt: cur.ExpireAt, Lease: cur.Lease})
	res.Done, res.Rev = true, rec.Rev
	return res, err
}

func refuse(s op.Status) ([]byte, bool, op.Result) { return nil, false, op.Result{Status: s} }

// Incr adds to an integer.
func Incr(v mvcc.View, o *op.Incr) (op.Result, error) {
	return modify(v, o.Key, func(cur mvcc.Record, found bool) ([]byte, bool, op.Result) {
		text, sum, status := AddInt(cur.Value, found, o.Delta)
		if status != op.OK {
			return refuse(status)
		}
		return text, true, op.Result{Int: sum}
	})
}

// AddInt adds delta to the integer in old, or to 0 if found is false, and returns the sum and its
// text. On failure the status is NotInteger or Overflow.
func AddInt(old []byte, found bool, delta int64) (text []byte, sum int64, status op.Status) {
	if found {
		var ok bool
		if sum, ok = parseInt(old); !ok {
			return nil, 0, op.NotInteger
		}
	}
	if delta > 0 && sum > math.MaxInt64-delta || delta < 0 && sum < math.MinInt64-delta {
		return nil, 0, op.Overflow
	}
	sum += delta
	return strconv.AppendInt(nil, sum, 10), sum, op.OK
}

// parseInt parses an integer in canonical form only, like Redis: no spaces, plus sign, leading
// zeros or -0.
func parseInt(b []byte) (int64, bool) {
	const longest = len("-9223372036854775808")
	if len(b) > longest {
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return 0, false
	}
	var text [longest]byte
	return n, string(strconv.AppendInt(text[:0], n, 10)) == string(b)
}

// AppendTo appends to a string. It creates a missing key even if there is nothing to append.
func AppendTo(v mvcc.View, o *op.AppendTo) (op.Result, error) {
	return modify(v, o.Key, func(cur mvcc.Record, _ bool) ([]byte, bool, op.Result) {
		if !fits(uint64(len(cur.Value)), uint64(len(o.Value)), o.MaxBytes) {
			return refuse(op.TooLarge)
		}
		next := editable(cur, len(cur.Value)+len(o.Value))
		copy(next[len(cur.Value):], o.Value)
		return next, true, op.Result{Int: int64(len(next))}
	})
}

// SetRange overwrites part of a string. With an empty Value it only returns the length and does not
// create the key.
func SetRange(v mvcc.View, o *op.SetRange) (op.Result, error) {
	return modify(v, o.Key, func(cur mvcc.Record, _ bool) ([]byte, bool, op.Result) {
		if len(o.Value) == 0 {
			return nil, false, op.Result{Int: int64(len(cur.Value))}
		}
		if !fits(o.Offset, uint64(len(o.Value)), o.MaxBytes) {
			return refuse(op.TooLarge)
		}
		next := editable(cur, int(o.Offset)+len(o.Value))
		copy(next[o.Offset:], o.Value)
		return next, true, op.Result{Int: int64(len(next))}
	})
}

// fits reports whether place+more <= limit, without overflowing.
func fits(place, more, limit uint64) bool { return place <= limit && more <= limit-place }
