package keys

import (
	"bytes"
	"math"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Expire changes a key's expiry time. Like Redis, it checks the conditions first, so a past expiry
// time that fails a condition does not delete the key. Conditions do not apply to ExpiryClear and
// ExpiryKeep, and ExpiryKeep changes nothing.
func Expire(v mvcc.View, o *op.Expire) (op.Result, error) {
	n := op.Key(o.Key)
	cur, found, err := v.Get(n)
	if err != nil || !found {
		return op.Result{}, err
	}
	if o.WantOld && cur.Type != op.TypeString {
		return op.Result{Status: op.WrongType}, nil
	}
	res := op.Result{Found: true}
	if o.WantOld {
		res.Value = bytes.Clone(cur.Value)
	}
	at := expiry(v, o.Expiry, cur.ExpireAt)
	sets := o.Expiry.Mode == op.ExpiryIn || o.Expiry.Mode == op.ExpiryAt
	switch {
	case sets && !allows(o.Conds, cur.ExpireAt, at):
		return res, nil
	case past(at, v.Now()):
		res.SetDeletedType(deletedType(v, cur))
		_, err = v.Delete(n)
	case at == cur.ExpireAt:
		res.Done = sets
		return res, nil
	default:
		err = v.PutExpiry(n, at)
	}
	res.Done = true
	return res, err
}

// allows reports whether conds permit changing the expiry time from was (0 for none) to is. Like
// Redis, it compares milliseconds.
func allows(conds op.ExpireCond, was, is op.Timestamp) bool {
	switch {
	case conds&op.ExpireNone != 0 && was != 0:
		return false
	case conds&op.ExpireAny != 0 && was == 0:
		return false
	case conds&op.ExpireLater != 0 && (was == 0 || is.UnixMilli() <= was.UnixMilli()):
		return false
	case conds&op.ExpireSooner != 0 && was != 0 && is.UnixMilli() >= was.UnixMilli():
		return false
	}
	return true
}

// expiry returns the expiry time that results from applying e to a key with expiry time was. 0 means
// never.
func expiry(v mvcc.View, e op.Expiry, was op.Timestamp) op.Timestamp {
	var at op.Timestamp
	unixMilli := e.Milli
	switch e.Mode {
	case op.ExpiryKeep:
		return was
	case op.ExpiryIn:
		at = v.Now().Add(e.Milli)
		now := v.Now().UnixMilli()
		unixMilli = now + min(e.Milli, math.MaxInt64-now)
	case op.ExpiryAt:
		// Times before the epoch are 0 as timestamps, which would mean "never".
		at = max(op.FromUnixMilli(e.Milli), 1)
	}
	if at == op.MaxTimestamp && v.Version() >= op.V3 { // Earlier versions end all expiry times in 2094.
		return op.ExpiryTime(unixMilli)
	}
	return at
}

func past(at, now op.Timestamp) bool { return at != 0 && at <= now }
