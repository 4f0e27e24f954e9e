package locks

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Event returns what the version next of a lock has done to the version prev. prev is the zero Record if
// the lock was free. Event reads no holder records, so its cost does not grow with the holder list.
//
// A transaction can do several things in one version. A grant then takes precedence over the end of a
// hold, and the first hold that ended over the others.
func Event(prev, next mvcc.Record) (op.ChangeEvent, error) {
	endings, err := DecodeEndings(next)
	if err != nil {
		return op.ChangeUnknown, err
	}
	was, err := stateOf(prev)
	if err != nil {
		return op.ChangeUnknown, err
	}
	is, err := stateOf(next)
	if err != nil {
		return op.ChangeUnknown, err
	}
	remaining := max(was.Holders()-len(endings.listed), 0)
	hasNewToken := slices.ContainsFunc(is.Holds, func(h Hold) bool { return h.Token > prev.TS })
	switch {
	case is.Holders() > remaining || hasNewToken:
		return op.ChangeGrant, nil
	case len(endings.listed) > 0:
		return endings.listed[0].cause.ChangeEvent(), nil
	case is.Holders() < was.Holders() || next.Deleted:
		return endings.rest.ChangeEvent(), nil
	}
	return op.ChangeExtend, nil
}

// stateOf is Decode for a version that may be absent or a tombstone.
func stateOf(rec mvcc.Record) (State, error) {
	if rec.TS == 0 || rec.Deleted {
		return State{}, nil
	}
	return Decode(rec)
}
