// Package keys implements KSET, SET, INCR and the other key operations as pure functions over an
// mvcc.View. The same functions run in a log entry, in a Multi and on a transaction's working set.
//
// An error always comes from the View: an intent is in the way, or the store has failed. Every
// other outcome is a Status in the Result. Results hold copies, which outlive the operation.
//
// Invariants:
//
//  1. An operation whose status is not OK, or whose Done is false, has changed nothing.
//  2. Setting an expiry time that is not in the future deletes the key.
//  3. Every write of a value and every deletion creates a revision, and nothing else does.
//  4. Only Set, PutRaw and Expire change an expiry time. In-place changes keep it.
//  5. Only Set attaches a key to a lease. Set and PutRaw detach it; other changes keep it.
package keys

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Run runs an operation on a key. handled is false for any other operation, and for those that need
// the key's history: History, and Get or GetRaw of an old revision.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.Set:
		res, err = Set(v, o)
	case *op.Delete:
		res, err = Delete(v, o)
	case *op.Expire:
		res, err = Expire(v, o)
	case *op.Incr:
		res, err = Incr(v, o)
	case *op.IncrFloat:
		res, err = IncrFloat(v, o)
	case *op.AppendTo:
		res, err = AppendTo(v, o)
	case *op.SetRange:
		res, err = SetRange(v, o)
	case *op.BitField:
		res, err = BitField(v, o)
	case *op.BitFieldRead:
		res, err = BitFieldRead(v, o)
	case *op.BitCount:
		res, err = BitCount(v, o)
	case *op.BitPos:
		res, err = BitPos(v, o)
	case *op.Get:
		if o.AtRev != 0 {
			return op.Result{}, false, nil
		}
		res, err = Get(v, o)
	case *op.PutRaw:
		res, err = PutRaw(v, o)
	case *op.GetRaw:
		if o.AtRev != 0 {
			return op.Result{}, false, nil
		}
		res, err = GetRaw(v, o)
	case *op.StringLength:
		res, err = stringLength(v, o)
	case *op.StringRange:
		res, err = stringRange(v, o)
	case *op.Absent:
		res, err = absent(v, o)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}

func absent(v mvcc.View, o *op.Absent) (op.Result, error) {
	_, found, err := lookUp(v, o.Target(), false)
	return op.Result{Done: !found}, err
}

// lookUp reads a record. It may omit a large value unless withValue is set.
func lookUp(v mvcc.View, n op.Name, withValue bool) (mvcc.Record, bool, error) {
	s, ok := v.(mvcc.Stater)
	if ok && !withValue {
		return s.Stat(n)
	}
	return v.Get(n)
}

// Get reads the current version of a string. It ignores AtRev.
func Get(v mvcc.View, o *op.Get) (op.Result, error) {
	cur, found, err := v.Get(op.Key(o.Key))
	if err != nil || !found {
		return op.Result{}, err
	}
	if cur.Type != op.TypeString {
		return op.Result{Status: op.WrongType}, nil
	}
	return op.Result{
		Found:    true,
		Value:    bytes.Clone(cur.Value),
		Rev:      cur.Rev,
		TS:       cur.TS,
		ExpireAt: cur.ExpireAt,
	}, nil
}

func stringLength(v mvcc.View, o *op.StringLength) (op.Result, error) {
	cur, found, err := lookUp(v, o.Target(), false)
	if found && cur.Type != op.TypeString {
		return op.Result{Status: op.WrongType}, nil
	}
	return op.Result{Found: found, Int: int64(cur.ValueBytes())}, err
}

// stringRange reads only the chunk that holds the range, if the view can do that.
func stringRange(v mvcc.View, o *op.StringRange) (_ op.Result, err error) {
	var cur mvcc.Record
	var found bool
	var from, to int
	var skipped uint64
	if at, ok := v.(*mvcc.At); ok {
		cur, skipped, found, err = at.GetPart(o.Target(), func(size int) (first, last uint64) {
			from, to = o.Bounds(size)
			return uint64(from), uint64(max(from, to-1))
		})
	} else {
		cur, found, err = v.Get(o.Target())
		from, to = o.Bounds(len(cur.Value))
	}
	switch {
	case err != nil || !found:
		return op.Result{}, err
	case cur.Type != op.TypeString:
		return op.Result{Status: op.WrongType}, nil
	}
	return op.Result{Found: true, Value: bytes.Clone(cur.Value[from-int(skipped) : to-int(skipped)])}, nil
}

// GetRaw reads the current version of a key of any type. It ignores AtRev.
func GetRaw(v mvcc.View, o *op.GetRaw) (op.Result, error) {
	// A loaded value counts against the limits of a log entry, so older versions must still load it.
	cur, found, err := lookUp(v, op.Key(o.Key), o.Values || v.Version() < op.V10)
	if err != nil || !found {
		return op.Result{}, err
	}
	res := op.Result{Found: true, Rev: cur.Rev, TS: cur.TS, ExpireAt: cur.ExpireAt}
	key := op.KeyResult{Type: cur.Type, Lease: cur.Lease}
	if o.Values {
		res.Value, key.OmittedBytes = bytes.Clone(cur.Value), int64(cur.OmittedBytes)
	}
	res.SetKey(key)
	return res, nil
}

// Delete deletes a key. Done is false for a missing key, whatever the condition. If the condition
// fails, Rev is the current revision.
func Delete(v mvcc.View, o *op.Delete) (op.Result, error) {
	n := op.Key(o.Key)
	c := condition{o.Cond, o.CondValue, o.CondRev}
	cur, found, err := lookUp(v, n, o.WantOld || c.readsValue())
	if err != nil || !found {
		return op.Result{}, err
	}
	if cur.Type != op.TypeString && (o.WantOld || c.readsValue()) {
		return op.Result{Status: op.WrongType}, nil
	}
	var res op.Result
	if o.WantOld {
		res.Found, res.Value = true, bytes.Clone(cur.Value)
	}
	if !c.holds(cur, true) {
		res.Rev = cur.Rev
		return res, nil
	}
	res.Done = true
	res.SetDeletedType(deletedType(v, cur))
	res.Rev, err = v.Delete(n)
	return res, err
}

// deletedType returns the op.Result.DeletedType for a record. The keyspace notifications of a
// transaction depend on it.
func deletedType(v mvcc.View, r mvcc.Record) op.Type {
	if v.Version() < op.V2 || !r.Type.Info().OwnEvents {
		return 0
	}
	return r.Type
}
