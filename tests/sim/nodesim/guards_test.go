package nodesim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var guardSeeds = flag.Int("guard-seeds", 4, "number of seeds of TestGuards and of TestGuardsAcrossFinalize")

// No write with IFHELD, LOCKASSERT, LEASE or HOLDER lands after the change that has made its precondition false, while
// nodes fail, the oracle moves and partitions change.
func TestGuards(t *testing.T) {
	eachSeed(t, *guardSeeds, func(t *testing.T, seed uint64) {
		simulateGuards(t, seed, (*guardRun).outlastOracle, (*guardRun).injectFaults, (*guardRun).outlastFastPath)
	})
}

// guardRun is a world under the workload Guards.
type guardRun struct {
	*world
	guards *workload.Guards
	client *workload.Client
	// metrics has those of all instances, including the stopped ones.
	metrics map[*partition.Metrics]bool
}

// simulateGuards runs the phases under the workload, and then the checker. Every fourth seed runs over Raft.
func simulateGuards(t *testing.T, seed uint64, phases ...func(*guardRun) error) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		options := worldOptions{sessions: true, version: op.Newest}
		if seed%4 != 0 {
			options.groups = &fakegroup.Options{}
		}
		w := newWorld(t, dir, seed, options)
		defer w.close()
		r := &guardRun{world: w, client: w.load.NewClient(w.conns()...), metrics: map[*partition.Metrics]bool{}}
		defer r.client.Close()
		if err := r.run(phases); err != nil {
			t.Fatal(err, w.load.Failures())
		}
		t.Log(r.counts())
		if found := append(r.guards.Check(), w.load.Failures()...); len(found) > 0 {
			t.Error(workload.Summary(found))
		}
	})
}

func (r *guardRun) run(phases []func(*guardRun) error) error {
	if err := r.repartition(3); err != nil {
		return err
	}
	hold, err := r.client.Hold()
	if err != nil {
		return err
	}
	r.guards = workload.NewGuards(r.load, hold.At)
	r.load.Run(3, r.conns, r.guards.Step)
	for range 3 {
		r.load.Go(r.load.NewClient(r.conns()...), 100*time.Millisecond, r.guards.Write)
	}
	for _, phase := range append(phases, (*guardRun).awaitMinimums) {
		if err == nil {
			r.noteMetrics()
			err = phase(r)
		}
	}
	r.load.Stop()
	r.late.drain()
	if err != nil {
		return err
	}
	return await(2*recoverMax, func() error { return r.guards.Finish(r.client, r.ask) })
}

func (r *guardRun) noteMetrics() {
	for _, n := range r.Nodes {
		if n != nil {
			r.metrics[n.Stats().Leading] = true
		}
	}
}

// counts adds the guards that the leaders have checked to the counters of the world.
func (r *guardRun) counts() workload.Counts {
	r.noteMetrics()
	all := r.world.counts()
	for m := range r.metrics {
		all.Add(workload.Counts{"guards passed": int(m.GuardsPassed.Load()), "guards refused": int(m.GuardsRefused.Load())})
	}
	return all
}

func (r *guardRun) awaitMinimums() error {
	least := r.guards.Minimums()
	least.Add(workload.Counts{"guards passed": 100, "guards refused": 20})
	return await(2*time.Minute, func() error { return r.counts().AtLeast(least) })
}

// injectFaults injects a fault of the processes, one of the network, a split or a merge, and any other fault.
func (r *guardRun) injectFaults() error {
	plan := slices.Concat(r.draw(processFault)[:1], r.draw(networkFault)[:1], r.draw(splitFault, mergeFault)[:1], r.draw()[:1])
	r.rng.Shuffle(len(plan), func(i, k int) { plan[i], plan[k] = plan[k], plan[i] })
	return r.injectEach(plan)
}

// outlastOracle ends tenures under one oracle, and writes under them with the next.
func (r *guardRun) outlastOracle() error {
	return r.guards.Outlast(r.client, func() error { return nil }, func() error {
		return r.moveLeader(fsm.Meta, func() int { return r.others(r.Leader(fsm.Meta))[0] })
	})
}

// outlastFastPath ends tenures while a single partition takes its timestamps from its own node, and writes under them
// after new splits.
func (r *guardRun) outlastFastPath() error {
	if err := r.repartition(3); err != nil {
		return err
	}
	merge := func() error {
		if err := r.repartition(1); err != nil {
			return err
		}
		err := r.moveLeader(r.ranges()[0].ID, func() int { return r.Leader(fsm.Meta) })
		time.Sleep(time.Second)
		return err
	}
	return r.guards.Outlast(r.client, merge, func() error { return r.repartition(3) })
}

// moveLeader transfers the leadership of a partition until it is at the node that to has returned. A transfer can time
// out while that node catches up after a fault, and the group then refuses another for raftgroup.TransferPause.
func (r *guardRun) moveLeader(id uint32, to func() int) error {
	return await(raftgroup.TransferPause+recoverMax, func() error {
		target := to()
		if target >= 0 {
			r.transfer(id, target)
			time.Sleep(100 * time.Millisecond)
		}
		if target < 0 || r.Leader(id) != target {
			return fmt.Errorf("node %d does not lead partition %d", target, id)
		}
		return nil
	})
}

// repartition splits or merges until there are count partitions.
func (r *guardRun) repartition(count int) error {
	return await(4*recoverMax, func() (err error) {
		n := r.anyone().node
		s := n.Router().State()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		switch {
		case len(s.Changes) > 0:
		case len(s.Ranges) < count:
			widest := slices.MaxFunc(s.Ranges, func(a, b placement.Range) int { return slotsOf(a) - slotsOf(b) })
			_, err = n.Operator().Split(ctx, widest.ID, &op.Position{Slot: widest.From.Slot + uint16(slotsOf(widest)/2)})
		case len(s.Ranges) > count:
			_, err = n.Operator().Merge(ctx, s.Ranges[0].ID, s.Ranges[1].ID)
		default:
			return nil
		}
		return errors.Join(fmt.Errorf("there are %d partitions and %d changes, want %d and none", len(s.Ranges), len(s.Changes), count), err)
	})
}

// slotsOf returns the approximate number of a partition's slots.
func slotsOf(r placement.Range) int {
	if fsm.IsEnd(r.To) {
		return op.Slots - int(r.From.Slot)
	}
	return int(r.To.Slot - r.From.Slot)
}
