package nodesim

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var lockSeeds = flag.Int("lock-seeds", 6, "number of seeds of TestLockChanges; -short runs the first")

const lockClients = 10

// lockMinimums is what each run of TestLockChanges exercises. The run lasts until it has.
var lockMinimums = workload.Counts{"LOCK done": 100, "LOCK refused": 20, "LOCKEXTEND done": 5, "UNLOCK done": 50, "LEASE REVOKE done": 5,
	"LEASE REVOKE refused": 1, "lock slices": 10, "waits abandoned": 5, "late waits": 50, "late waits, first copy": 5, "late requests": 100}

// Every change of a lock is explained by a request that is open or uncertain, however late the requests
// between nodes arrive, and through changes of leader, splits, merges and restarts.
func TestLockChanges(t *testing.T) {
	longtest.SkipIfQuick(t)
	eachSeed(t, *lockSeeds, func(t *testing.T, seed uint64) {
		load, found := changeLocks(t, seed)
		if len(found) > 0 {
			t.Error(workload.Summary(found))
		}
		t.Log(load.Counts())
	})
}

// changeLocks runs one seed, and returns the violations. Every fifth seed runs over Raft.
func changeLocks(t *testing.T, seed uint64) (load *workload.Workload, found []string) {
	dir := disktest.Dir(t)
	var locks *workload.LockChanges
	synctest.Test(t, func(t *testing.T) {
		o := worldOptions{sessions: true}
		if seed%5 != 0 {
			o.groups = &fakegroup.Options{}
		}
		w := newWorld(t, dir, seed, o)
		defer w.close()
		load = w.load
		c := load.NewClient(w.conns()...)
		defer c.Close()
		var hold workload.Hold
		err := await(recoverMax, func() (err error) { hold, err = c.Hold(); return err })
		locks = workload.NewLockChanges(load, hold.At)
		load.Run(lockClients, w.conns, locks.Step)
		load.Go(load.NewClient(w.conns()...), 200*time.Millisecond, locks.Uncontended)
		for _, f := range []fault{lostWaiter(locks, c), w.draw(networkFault)[0], w.draw(splitFault, mergeFault)[0], w.draw(processFault)[0],
			w.draw(networkFault)[0]} {
			time.Sleep(500 * time.Millisecond)
			if err == nil {
				err = w.inject(f)
			}
		}
		if err == nil {
			err = await(10*time.Minute, func() error { return load.Counts().AtLeast(lockMinimums) })
		}
		load.Stop()
		if err != nil {
			t.Fatal(err)
		}
		w.late.drain()
		if err := await(2*recoverMax, func() error { return locks.Finish(c) }); err != nil {
			t.Error(err)
		}
		for _, n := range w.Nodes {
			clustertest.AwaitIdle(t, n)
		}
	})
	return load, append(locks.Check(), load.Failures()...)
}

// lostWaiter cuts off a node whose client then gives up a wait, and kills it after the lock's release. The
// leader thus keeps the wait, and no node releases its grant.
func lostWaiter(locks *workload.LockChanges, c *workload.Client) fault {
	return fault{name: "waiter's node cut off and killed", do: func(w *world) {
		lost := -1
		for tries := 0; lost < 0; tries++ {
			if tries == 100 {
				w.t.Fatal("no client has waited at a node other than the lock's leader")
			}
			locks.Abandon(c, func(lock, node string) {
				if i := int(node[1] - '0'); i != w.Leader(w.Nodes[i].Router().Partition(op.Lock([]byte(lock)))) {
					lost = i
					w.isolate(i)
				}
			})
		}
		w.kill(lost)
	}}
}
