package fsm

import (
	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/mvcc"
)

// lockHistoryWorkMax limits the versions and holds that one page of a lock's history examines.
const lockHistoryWorkMax = 2000

// lockVersion is the state of a lock from a timestamp on. The timestamp is 0 if there is no version.
type lockVersion struct {
	ts op.Timestamp
	op.LockState
}

func readLockVersion(v *mvcc.At, name []byte) (lockVersion, op.Status, error) {
	seen, _, err := v.Seen(op.Lock(name))
	if err != nil || !seen.Live {
		return lockVersion{ts: seen.TS}, op.OK, err
	}
	res, err := locks.Info(v, name, locks.InfoBytesMax)
	if err != nil || res.Lock == nil {
		return lockVersion{}, res.Status, err
	}
	return lockVersion{seen.TS, *res.Lock}, op.OK, nil
}

// began returns when the holders of v became what they are. For an exclusive lock that is the grant,
// which skips any number of renewals. In the other modes, a hold may have come and gone since the
// latest grant that v shows, so every version counts.
func (v *lockVersion) began() op.Timestamp {
	if !v.Shared && v.Permits <= 1 && len(v.Holds) == 1 {
		return min(v.ts, v.Holds[0].Token)
	}
	return v.ts
}

// without returns the holds of v that newer does not have.
func (v *lockVersion) without(newer *lockVersion) (ended []op.Hold) {
	tokens := make(map[string]op.Timestamp, len(newer.Holds))
	for _, h := range newer.Holds {
		tokens[string(h.Owner)] = h.Token
	}
	for _, h := range v.Holds {
		if tokens[string(h.Owner)] != h.Token {
			ended = append(ended, h)
		}
	}
	return ended
}

// endingsAfter returns the Endings of the version that replaced the one at ts.
func endingsAfter(r mvcc.Reader, name []byte, ts op.Timestamp) (locks.Endings, error) {
	next, err := mvcc.Successor(r, op.Lock(name), ts)
	if err != nil {
		return locks.Endings{}, err
	}
	return locks.DecodeEndings(next)
}

// appendEnded appends holds of v that ended at a timestamp to the result of a LockHistory. Adjacent
// holds with the same cause share an element.
func (v *lockVersion) appendEnded(to []op.Result, ended []op.Hold, at op.Timestamp, endings *locks.Endings) []op.Result {
	for i := range ended {
		cause := endings.Cause(&ended[i])
		if i == 0 || to[len(to)-1].EndCause() != cause {
			element := op.Result{TS: at, Lock: &op.LockState{Shared: v.Shared, Permits: v.Permits}}
			element.SetEndCause(cause)
			to = append(to, element)
		}
		last := to[len(to)-1].Lock
		last.Holds = append(last.Holds, ended[i])
	}
	return to
}

// lockHistory compares successive versions of a lock, from the one at a timestamp back to the safe
// point. Older versions may be partly collected.
func (m *Machine) lockHistory(r mvcc.Reader, at op.Timestamp, o *op.LockHistory) (op.Result, error) {
	view := func(at op.Timestamp) *mvcc.At { return mvcc.NewAt(r, at).WithVersion(m.Version()) }
	var res op.Result
	newer, status, err := readLockVersion(view(at), o.Name)
	for holds, work, safe := 0, 0, max(m.Safe(), 1); err == nil && status == op.OK; {
		end := newer.began()
		if end <= safe {
			return res, nil
		}
		if holds >= int(o.Limit) || work >= lockHistoryWorkMax {
			res.TS = newer.ts
			return res, nil
		}
		var older lockVersion
		older, status, err = readLockVersion(view(end-1), o.Name)
		ended := older.without(&newer)
		if len(ended) > 0 {
			var endings locks.Endings
			endings, err = endingsAfter(r, o.Name, older.ts)
			res.Sub = older.appendEnded(res.Sub, ended, end, &endings)
			holds += len(ended)
		}
		work += 1 + len(older.Holds)
		newer = older
	}
	return op.Result{Status: status}, err
}
