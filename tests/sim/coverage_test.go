package sim

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/workload"
)

// coverage counts the situations that occur in a history, so that a vacuous run can be detected.
func coverage(events []*history.Event) workload.Counts {
	counts := workload.Counts{}
	count := func(what string, seen bool) {
		if seen {
			counts[what]++
		}
	}
	firstNode := map[string]string{} // node that first acknowledged an idempotency key
	owners := map[string]string{}    // last owner of an exclusive lock, unless it released the lock
	for _, e := range history.ByReturn(events) {
		if !e.Known() {
			continue
		}
		count("acked", true)
		done, found := e.Result.Done, e.Result.Found
		switch o := e.Op.(type) {
		case *op.Get:
			count("get found", e.At == 0 && found)
			count("get not found", e.At == 0 && !found)
			count("past found", e.At > 0 && found)
		case *op.Set:
			count("set", done && o.Cond == op.Always)
			count("compare-and-set", done && o.Cond == op.IfRev)
			count("compare-and-set failed", !done)
		case *op.Delete:
			count("delete", done)
		case *op.SeqNext:
			first, repeated := firstNode[string(o.Idem)]
			count("next repeated", repeated)
			count("next repeated elsewhere", repeated && first != e.Node)
			if !repeated && len(o.Idem) > 0 {
				firstNode[string(o.Idem)] = e.Node
			}
		case *op.LockAcquire:
			count("lock", done)
			count("lock refused", !done)
			if done && !o.Shared && o.Permits < 2 {
				last := owners[string(o.Name)]
				count("lock after expiry", last != "" && last != string(o.Owner))
				owners[string(o.Name)] = string(o.Owner)
			}
		case *op.LockExtend:
			count("extend", done)
		case *op.LockRelease:
			count("release", done)
			if done && owners[string(o.Name)] == string(o.Owner) {
				delete(owners, string(o.Name))
			}
		case *op.LockInfo:
			count("lock seen", found)
		}
	}
	return counts
}

func TestEmptyRunIsVacuous(t *testing.T) {
	for _, f := range []workload.Counts{minimums, minimumsOfAll, minimumsOfMany} {
		if coverage(nil).AtLeast(f) == nil {
			t.Error("an empty run meets the minimums")
		}
	}
}
