package router_test

import (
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
