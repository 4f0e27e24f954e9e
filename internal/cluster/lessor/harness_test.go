package lessor_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// world is a cluster with a lessor on each node. Its helpers use node 0.
type world struct {
	*clustertest.Cluster
	t       *testing.T
	lessors []atomic.Pointer[lessor.Service]
	waits   []*lessor.Waits
	coords  []*coord.Coordinator
	// idle makes the nodes ignore the tasks of their partitions.
	idle atomic.Bool
}

func run(t *testing.T, nodes, partitions int, test func(t *testing.T, w *world)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) { test(t, open(t, dir, nodes, partitions)) })
}

func open(t *testing.T, dir string, nodes, partitions int) *world {
	return openAt(t, dir, nodes, partitions, op.Newest)
}

func openAt(t *testing.T, dir string, nodes, partitions int, v op.ClusterVersion) *world {
	w := &world{Cluster: clustertest.New(t, dir, nodes, partitions, 1), t: t, lessors: make([]atomic.Pointer[lessor.Service], nodes),
		waits: make([]*lessor.Waits, nodes), coords: make([]*coord.Coordinator, nodes)}
	w.Version = v
	w.Tune = func(i int, cfg *node.Config) {
		cfg.Store.MemTableBytes = 32 << 20
		cfg.Register = func(peers rpc.Peers) { w.waits[i] = lessor.NewWaits(peers) }
		cfg.OnLease = func(id op.LeaseID, task locktable.LeaseTask) {
			if l := w.lessors[i].Load(); l != nil && !w.idle.Load() {
				l.Due(id, task)
			}
		}
	}
	t.Cleanup(func() {
		for i := range w.Nodes {
			w.stopLessor(i)
		}
		w.Close()
	})
	w.OpenAll()
	for i := range w.Nodes {
		w.startLessor(i)
	}
	return w
}

func (w *world) startLessor(i int) {
	o := coord.DefaultOptions()
	o.Abandoned = w.Nodes[i].GC().AbandonedTransactions
	w.coords[i] = coord.New(w.Nodes[i].Router(), o)
	w.lessors[i].Store(lessor.New(w.Nodes[i].Router(), w.coords[i], w.waits[i]))
}

func (w *world) stopLessor(i int) {
	if l := w.lessors[i].Swap(nil); l != nil {
		l.Close()
		w.coords[i].Close()
	}
}

func (w *world) lessor() *lessor.Service { return w.lessors[0].Load() }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) grant(ttl time.Duration, slackMilli int64) op.LeaseID {
	id, err := w.lessor().NewID(w.t.Context())
	w.must(err)
	w.Do(0, &op.LeaseGrant{ID: id, TTLMilli: ttl.Milliseconds(), SlackMilli: slackMilli})
	return id
}

func keyOps(id op.LeaseID, key string) []op.Op {
	return []op.Op{&op.LeaseAttach{ID: id, Name: op.Key([]byte(key))}, &op.Set{Key: []byte(key), Lease: id}}
}

func lockOps(id op.LeaseID, name, owner string) []op.Op {
	return []op.Op{&op.LeaseAttach{ID: id, Name: op.Holder([]byte(name), []byte(owner))},
		&op.LockAcquire{Name: []byte(name), Owner: []byte(owner), Shared: true, Lease: id}}
}

// write runs a conditional write that must succeed, and returns its result.
func (w *world) write(ops []op.Op) op.Result {
	w.t.Helper()
	results, done, err := w.lessor().Write(w.t.Context(), ops)
	if err != nil || !done {
		w.t.Fatalf("conditional write: done %v, %v, %+v", done, err, results)
	}
	return results[len(results)-1]
}

// attachKeys attaches the keys k0 to k(n-1).
func (w *world) attachKeys(id op.LeaseID, n int) {
	for from := 0; from < n; from += 500 {
		var ops []op.Op
		for i := from; i < min(n, from+500); i++ {
			ops = append(ops, keyOps(id, fmt.Sprint("k", i))...)
		}
		_, _, err := w.coords[0].Atomic(w.t.Context(), ops, nil)
		w.must(err)
	}
}

// count returns the number of live names in a space.
func (w *world) count(sp op.Space) (n int64) {
	w.Wait(func() error {
		now, err := w.Nodes[0].Router().Now(w.t.Context(), 1)
		if err != nil {
			return err
		}
		out := w.Nodes[0].Router().ReadAt(w.t.Context(), now, []op.Op{&op.Count{Space: sp}}, true)[0]
		n = out.Int
		return out.Err
	})
	return n
}

// expect checks the numbers of keys and of held locks.
func (w *world) expect(keys, locks int64) {
	w.t.Helper()
	if k, l := w.count(op.SpaceKey), w.count(op.SpaceLock); k != keys || l != locks {
		w.t.Fatalf("%d keys and %d locks exist, want %d and %d", k, l, keys, locks)
	}
}

// expectNoLeases checks that leases have left no live record.
func (w *world) expectNoLeases() {
	w.t.Helper()
	time.Sleep(time.Second) // A counter changes when the intents are resolved.
	for _, sp := range []op.Space{op.SpaceLease, op.SpaceAttach, op.SpaceHold} {
		if n := w.count(sp); n != 0 {
			w.t.Errorf("%d records remain in space %d", n, sp)
		}
	}
}

func (w *world) revoke(id op.LeaseID, want int64) {
	w.t.Helper()
	if out := w.lessor().Revoke(w.t.Context(), &op.LeaseSeal{ID: id}); out.Err != nil || !out.Done || out.Int != want {
		w.t.Fatalf("revoke: %+v, want %d names", out, want)
	}
}
