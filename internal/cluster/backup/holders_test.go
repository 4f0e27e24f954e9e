package backup_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A lock with a holder list is restored with its order and tokens, without the holders that left or
// were broken, and with new leases.
func TestRestoreManyHolders(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		name, full, later := []byte("l"), filepath.Join(dir, "full"), filepath.Join(dir, "later")
		owner := func(i int) []byte { return fmt.Appendf(nil, "%0500d", 1000-i) }
		lock := func(from, to int) {
			for i := from; i < to; i++ {
				do(t, old, &op.LockAcquire{Name: name, Owner: owner(i), TTLMilli: 60_000, Permits: 50})
			}
		}
		lock(0, 20)
		do(t, old, &op.LockBreak{Name: name, AnyOwner: true})
		lock(10, 30)
		base := save(t, old, full, 0)
		do(t, old, &op.LockRelease{Name: name, Owner: owner(15)})
		lock(30, 33)
		time.Sleep(20 * time.Second)
		save(t, old, later, base.ID)
		want := do(t, old, &op.LockInfo{Name: name})[0].Lock

		n := fresh(2)
		load(t, n, full, later)
		got := do(t, n, &op.LockInfo{Name: name})[0].Lock
		if got == nil || got.Permits != 50 || len(got.Holds) != 22 {
			t.Fatalf("restored %+v", got)
		}
		for i, h := range got.Holds {
			if w := want.Holds[i]; string(h.Owner) != string(w.Owner) || h.Token != w.Token || h.TTLMilli < 59_000 {
				t.Errorf("holder %d has token %d and %d ms, want token %d and a new lease", i, h.Token, h.TTLMilli, w.Token)
			}
		}
		time.Sleep(time.Minute + time.Second)
		if do(t, n, &op.LockInfo{Name: name})[0].Found {
			t.Error("the restored leases did not end")
		}
	})
}
