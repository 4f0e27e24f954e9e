package keys

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Set writes a string, replacing a value of any type. An expiry time that is not in the future
// deletes the key. The result is then also Done, and Rev is the revision of the deletion, or 0 if
// the key did not exist.
func Set(v mvcc.View, o *op.Set) (op.Result, error) {
	n := op.Key(o.Key)
	c := condition{o.Cond, o.CondValue, o.CondRev}
	needsOld := o.WantOld || c.readsValue()
	// A loaded value counts against the limits of a log entry, so older versions must still load it.
	cur, found, err := lookUp(v, n, needsOld || v.Version() < op.V7)
	if err != nil {
		return op.Result{}, err
	}
	if found && cur.Type != op.TypeString && needsOld {
		return op.Result{Status: op.WrongType}, nil
	}
	var res op.Result
	if o.WantOld && found {
		res.Found, res.Value = true, bytes.Clone(cur.Value)
	}
	if !c.holds(cur, found) {
		if found {
			res.Rev = cur.Rev
		}
		return res, nil
	}
	res.Done = true
	at := expiry(v, o.Expiry, cur.ExpireAt)
	if past(at, v.Now()) {
		if found {
			res.Rev, err = v.Delete(n)
		}
		return res, err
	}
	lease := o.Lease
	if lease == 0 && o.Expiry.Mode == op.ExpiryKeep {
		lease = cur.Lease
	}
	next, err := v.Put(n, mvcc.Record{Type: op.TypeString, Value: o.Value, ExpireAt: at, NoRev: o.NoRev, Lease: lease})
	res.Rev = next.Rev
	return res, err
}

// PutRaw writes a value of any type. It treats the expiry time as Set does.
func PutRaw(v mvcc.View, o *op.PutRaw) (op.Result, error) {
	n := op.Key(o.Key)
	cur, found, err := v.Get(n)
	if err != nil || found && o.IfNone {
		return op.Result{}, err
	}
	res := op.Result{Done: true}
	at := expiry(v, o.Expiry, cur.ExpireAt)
	if past(at, v.Now()) {
		if found {
			res.Rev, err = v.Delete(n)
		}
		return res, err
	}
	next, err := v.Put(n, mvcc.Record{Type: o.Type, Value: o.Value, ExpireAt: at, NoRev: o.NoRev})
	res.Rev = next.Rev
	return res, err
}

// condition is the condition of a Set or Delete on the current version.
type condition struct {
	cond  op.Cond
	value []byte
	rev   uint64 // a revision or a timestamp
}

func (c condition) readsValue() bool { return c.cond == op.IfEqual || c.cond == op.IfOther }

func (c condition) holds(cur mvcc.Record, found bool) bool {
	switch c.cond {
	case op.Always:
		return true
	case op.IfNone:
		return !found
	case op.IfAny:
		return found
	case op.IfEqual:
		return found && bytes.Equal(cur.Value, c.value)
	case op.IfOther:
		return !found || !bytes.Equal(cur.Value, c.value)
	case op.IfRev:
		// A deleted key keeps its revision for counting on, but conditions see revision 0.
		return found && cur.Rev == c.rev || !found && c.rev == 0
	case op.IfTimestamp:
		return found && uint64(cur.TS) == c.rev || !found && c.rev == 0
	}
	return false
}
