package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// ExportVersions calls fn for the versions that o selects and that are not newer than the read
// timestamp, name by name and newest first. It calls stop before each name and ends if stop returns
// true. The arguments of both callbacks are valid only during the call.
//
// If a name's newest such version has lost its value (NOREV), fn first gets the current version, as
// in Export. Before a flushed version, fn gets a tombstone with the timestamp of the flush.
func (a *At) ExportVersions(o *op.ExportVersions, stop func(next op.Name) bool,
	fn func(n op.Name, r Record, lost bool) (more bool, err error),
) error {
	lo, hi := storage.Bounds(storage.KindCurrent, o.Space, o.From, o.To)
	if o.After.Space != 0 {
		if resume := storage.AppendCurrent(nil, o.After); bytes.Compare(resume, lo) > 0 {
			lo = resume
		}
	}
	history := &historyCursor{r: a.r}
	defer history.close()
	return scanCurrent(a.r, lo, hi, o.Since, stop, func(n op.Name, current stored) (bool, error) {
		visit := func(r Record, lost bool) (bool, error) { return fn(n, r, lost) }
		if n.Equal(o.After) {
			return a.visitRest(history, n, current, o.Since, min(o.Below-1, a.at), visit)
		}
		return a.visitSince(history, n, current, o.Since, visit)
	})
}

// visitSince calls fn for the versions of a name after since, given its current record.
func (a *At) visitSince(history *historyCursor, n op.Name, current stored, since op.Timestamp, fn func(Record, bool) (bool, error)) (more bool, err error) {
	newest, err := a.selectVersion(n, current)
	if err != nil {
		return false, err
	}
	if newest.flushedBy(a.at) {
		return a.visitRest(history, n, current, since, a.at, fn)
	}
	if newest.TS <= since {
		return true, nil
	}
	if newest.lost {
		newest = substitute(newest, current)
	}
	more, err = a.visit(n, newest, fn)
	if err != nil || !more {
		return false, err
	}
	return a.visitRest(history, n, current, since, min(newest.TS-1, a.at), fn)
}

// visitRest calls fn for the versions and flushes of a name in (since, upTo], newest first. A flush is
// recorded in the version that it hides, so the scan includes the newest version at or below since.
func (a *At) visitRest(history *historyCursor, n op.Name, current stored, since, upTo op.Timestamp, fn func(Record, bool) (bool, error)) (more bool, err error) {
	more = true
	visit := func(s stored) (next bool, err error) {
		if since < s.flushedAt && s.flushedAt <= upTo {
			more, err = fn(s.flushTombstone().Record, false)
		}
		if err != nil || !more || s.TS <= since {
			return false, err
		}
		upTo = s.TS - 1
		more, err = a.visit(n, s, fn)
		return more, err
	}
	if current.TS <= upTo {
		next, err := visit(current)
		if err != nil || !next {
			return more, err
		}
	}
	err = history.scan(n, upTo, visit)
	return more, err
}
