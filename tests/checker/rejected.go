package checker

import (
	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Rejected checks that operations which were rejected with "nothing was changed" left no trace: no
// read and no version has a value or lock owner that only they could have written. Sequences and
// Counters check the same through their sums.
func Rejected(rejected, events []*history.Event, versions map[string][]op.Item) (found []string) {
	values, owners := map[string]*history.Event{}, map[string]*history.Event{}
	for _, e := range rejected {
		switch o := e.Op.(type) {
		case *op.Set:
			values[string(o.Value)] = e
		case *op.LockAcquire:
			owners[string(o.Owner)] = e
		}
	}
	for _, e := range events { // a retry may have succeeded
		switch o := e.Op.(type) {
		case *op.Set:
			delete(values, string(o.Value))
		case *op.LockAcquire:
			delete(owners, string(o.Owner))
		}
	}
	for key, items := range versions {
		for _, it := range items {
			if r := values[string(it.Value)]; r != nil {
				found = append(found, violation("rejected", []*history.Event{r}, "%s has the value of a rejected write", key))
			}
		}
	}
	for _, e := range known(events) {
		if r := values[string(e.Result.Value)]; r != nil {
			found = append(found, violation("rejected", []*history.Event{r, e}, "a read returned the value of a rejected write"))
		}
		if e.Result.Lock == nil {
			continue
		}
		for _, h := range e.Result.Lock.Holds {
			if r := owners[string(h.Owner)]; r != nil {
				found = append(found, violation("rejected", []*history.Event{r, e}, "a rejected owner holds a lock"))
			}
		}
	}
	return found
}
