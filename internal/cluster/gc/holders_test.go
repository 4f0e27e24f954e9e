package gc_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// GC pages through one lock whose holders have more versions than a step examines. The records that
// a break leaves behind go too.
func TestHolderRecordsAreCollected(t *testing.T) {
	longtest.SkipIfShort(t)
	withHistory(t, func(t *testing.T, n *node.Node) {
		const holders = 4500
		name := []byte("l")
		forAll := func(o func(owner []byte) op.Op) {
			var ops []op.Op
			for i := range holders {
				ops = append(ops, o(fmt.Append(nil, i)))
			}
			clustertest.Do(t, n, ops...)
		}
		ttl := 4 * testRetention
		forAll(func(owner []byte) op.Op {
			return &op.LockAcquire{Name: name, Owner: owner, TTLMilli: ttl.Milliseconds(), Shared: true}
		})
		// These versions are not garbage yet when the first ones are, and GC must step over them.
		time.Sleep(testRetention / 2)
		forAll(func(owner []byte) op.Op {
			return &op.LockExtend{Name: name, Owner: owner, TTLMilli: ttl.Milliseconds()}
		})
		time.Sleep(2 * testRetention)
		if left, err := clustertest.Inspect(n); err != nil || left.Versions != holders+1 {
			t.Errorf("left while the lock is held: %+v, %v", left, err)
		}
		if out := clustertest.Do(t, n, &op.LockBreak{Name: name, AnyOwner: true}); out[0].Int != holders {
			t.Fatalf("%d holders were removed", out[0].Int)
		}
		time.Sleep(ttl)
		if left, err := clustertest.Inspect(n); err != nil || left.Versions != 0 {
			t.Errorf("left after the break: %+v, %v", left, err)
		}
	})
}
