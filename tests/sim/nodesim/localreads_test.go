package nodesim

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

// reader reads a key at a node's replica of a partition.
type reader func(n *node.Node, id uint32, get *op.Get) (op.Result, error)

// readConfirmed reads as the product does.
func readConfirmed(n *node.Node, id uint32, get *op.Get) (op.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	results, err := n.Replica(id).Read(ctx, mvcc.Latest, []op.Op{get})
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

// readLocally is the planted bug: it trusts a replica's own belief that it is the leader.
func readLocally(n *node.Node, id uint32, get *op.Get) (op.Result, error) {
	if !n.Replica(id).Leads() {
		return op.Result{}, errors.New("not the leader")
	}
	snap := n.Store().Snapshot()
	defer snap.Close()
	return n.Replica(id).Machine().Read(snap, mvcc.Latest, get)
}

// The checker catches reads that rely on local leadership, and the product's reads pass the same schedule.
func TestCatchesLocalReads(t *testing.T) {
	longtest.SkipIfShort(t)
	eachSeed(t, 5, func(t *testing.T, seed uint64) {
		events, served := readAtDeposed(t, seed, readLocally)
		if found := checker.Registers(events, checker.SearchMax, ""); len(found) == 0 || !strings.Contains(found[0], "not linearizable") {
			t.Errorf("%d local reads at a deposed leader went unnoticed: %v\n%v", served, found, events)
		}
		events, served = readAtDeposed(t, seed, readConfirmed)
		if found := checker.Registers(events, checker.SearchMax, ""); served > 0 || len(found) > 0 {
			t.Errorf("a deposed leader served %d reads: %v\n%v", served, found, events)
		}
	})
}

// readAtDeposed runs the schedule that breaks reads which rely on local leadership. The leader stops receiving
// messages and transfers its leadership at the same moment. A transfer bypasses the followers' leader
// stickiness, and the old leader learns nothing until its lease expires. Meanwhile one client writes at the new
// leader and another reads at the old one. The result is the history and the number of reads served there.
func readAtDeposed(t *testing.T, seed uint64, read reader) (events []*history.Event, served int) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, seed)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.KeepLeaders, cfg.Timing = true, raftgroup.Timing{HeartbeatTimeout: time.Second, CommitTimeout: 50 * time.Millisecond}
		}
		defer c.Close()
		c.OpenAll()
		load, get := workload.New("", seed), clustertest.Get("key")
		id := c.Nodes[0].Router().Partition(get.Target())
		record := func(i int, o op.Op, do func() (op.Result, error)) error {
			time.Sleep(time.Millisecond)
			e := &history.Event{Client: i, Node: nodeName(i), Op: o, Call: load.Now()}
			res, err := do()
			if err == nil {
				load.Record(e, res, workload.Acked)
			}
			return err
		}
		write := func(i int, o op.Op) {
			_ = record(i, o, func() (op.Result, error) { return c.Do(i, o)[0].Result, nil }) // Do ends the test after an error.
		}
		readAt := func(i int) error {
			return record(i, get, func() (op.Result, error) { return read(c.Nodes[i], id, get) })
		}
		old := c.AwaitLeader(id)
		next := (old + 1) % 3
		transfer := func(from int, id uint32) error {
			return c.Nodes[from].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[next].Identity().Node())
		}
		c.Wait(func() error { return transfer(c.AwaitLeader(fsm.Meta), fsm.Meta) }) // The new leader needs timestamps.
		write(old, clustertest.Set("key", "old"))
		time.Sleep(200 * time.Millisecond) // The leader must learn that the followers have caught up.
		c.Net.Cut(clustertest.Address(next), clustertest.Address(old))
		c.Net.Cut(clustertest.Address((old+2)%3), clustertest.Address(old))
		go transfer(old, id) // The old leader never sees the result.
		c.Wait(func() error {
			if !c.Nodes[next].Replica(id).Leads() {
				return errors.New("the transfer has no effect")
			}
			return nil
		})
		write(next, clustertest.Set("key", "new"))
		for range 5 {
			if readAt(old) == nil {
				served++
			}
		}
		c.Net.Heal()
		c.Wait(func() error { return readAt(c.AwaitLeader(id)) })
		events = load.Events()
	})
	return events, served
}

// The checker catches a fake group whose leader serves reads without confirming its leadership. This also shows
// that the fake groups depose leaders without telling them.
func TestFakeGroupsFindLocalReads(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(60) { // The old leader learns of its successor after a random time.
		var load *workload.Workload
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, dir, seed+1, worldOptions{groups: &fakegroup.Options{LocalReads: true}})
			defer w.close()
			load = w.load
			c, key := load.NewClient(w.targets()...), load.Registers[0]
			do := func(node int, o op.Op) {
				w.target(node).record(c, 0, o)
				time.Sleep(time.Millisecond)
			}
			do(0, clustertest.Set(key, "old"))
			deposed := w.AwaitLeader(w.Nodes[0].Router().Partition(op.Key([]byte(key))))
			w.isolate(deposed)
			defer w.healNetwork()
			time.Sleep(100 * time.Millisecond) // an election
			do(w.others(deposed)[0], clustertest.Set(key, "new"))
			do(deposed, clustertest.Get(key))
		})
		if found := checker.Registers(load.Events(), checker.SearchMax, ""); len(found) > 0 {
			t.Logf("seed %d: %s", seed+1, found[0])
			return
		}
	}
	t.Error("not caught")
}
