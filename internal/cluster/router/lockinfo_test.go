package router_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A read returns the remaining lease on every path: alone, after a write in the same log entry, and
// inside a Multi.
func TestRemainingLease(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		info := &op.LockInfo{Name: []byte("l")}
		clustertest.Do(t, n, &op.LockAcquire{Name: []byte("l"), Owner: []byte("o"), TTLMilli: 10_000})
		time.Sleep(4 * time.Second)
		out := clustertest.Do(t, n, info, clustertest.Set("{l}", "1"), info, &op.Multi{Ops: []op.Op{clustertest.Set("{l}", "2"), info}})
		for i, lock := range []*op.LockState{clustertest.Do(t, n, info)[0].Lock, out[0].Lock, out[2].Lock, out[3].Sub[1].Lock} {
			if lock == nil || lock.Holds[0].TTLMilli > 6000 || lock.Holds[0].TTLMilli < 5000 {
				t.Errorf("read %d: %+v, want 6 s", i, lock)
			}
		}
	})
}

// Historical reads and the change feed show the holders of a lock with a holder list.
func TestHistoryOfManyHolders(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		name, moments := []byte("l"), []op.Timestamp{clustertest.Now(t, n)}
		for i := range 20 {
			clustertest.Do(t, n, &op.LockAcquire{Name: name, Owner: fmt.Appendf(nil, "%0500d", i), TTLMilli: 10_000, Shared: true})
			moments = append(moments, clustertest.Now(t, n))
		}
		clustertest.Do(t, n, &op.LockBreak{Name: name, AnyOwner: true})
		for holders, at := range moments {
			out := n.Router().ReadAt(t.Context(), at, []op.Op{&op.LockInfoAt{Name: name}}, true)[0]
			if out.Err != nil || out.Found != (holders > 0) || out.Found && len(out.Lock.Holds) != holders {
				t.Errorf("want %d holders, got %+v", holders, out)
			}
		}
		changes := &op.Changes{Space: op.SpaceLock, Since: moments[0], Limit: 100, MaxBytes: 1 << 20}
		out := n.Router().ReadAt(t.Context(), clustertest.Now(t, n), []op.Op{changes}, true)[0]
		var shown []int
		for _, it := range out.Items {
			l, _ := op.DecodeLock(it.Value)
			shown = append(shown, len(l.Holds))
		}
		if got, want := fmt.Sprint(shown), "[1 2 3 4 5 6 7 0 0 0 0 0 0 0 0 0 0 0 0 20 0]"; out.Err != nil || got != want {
			t.Errorf("the changes show %s holders, want %s: %v", got, want, out.Err)
		}
	})
}
