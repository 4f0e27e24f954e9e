package nodesim

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/workload"
)

// minimums is what each run of TestNodes must have exercised, and what the runs over fake groups must have
// exercised together.
var minimums = workload.Counts{
	"acked": 1000, "acked by n0": 100, "acked by n1": 100, "acked by n2": 100, "rejected": 1, "unknown": 5,
	"set": 100, "compare-and-set": 30, "compare-and-set failed": 5, "delete": 10, "get found": 100, "get not found": 5, "past found": 50,
	"Incr": 100, "SeqNext": 100, "next repeated": 10, "next repeated elsewhere": 2, "timestamps": 50, "transfers": 20, "account reads": 20,
	"lock": 20, "lock refused": 10, "lock after expiry": 2, "lock seen": 2, "extend": 10, "release": 2,
	"kills": 5, "leader changes": 8, "splits": 1, "merges": 1, "lost": 50, "answers lost": 1, "delayed": 100,
	"late requests": 100, "late requests, first copy": 10, "late waits": 5,
}

// minimumsOfRaft is what each run of TestNodes must have exercised in addition.
var minimumsOfRaft = workload.Counts{"duplicated": 5, "log truncations": 4, "installs": 2}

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
	for _, f := range []workload.Counts{minimums, minimumsOfRaft} {
		if coverage(nil).AtLeast(f) == nil {
			t.Error("an empty run meets the minimums")
		}
	}
}
