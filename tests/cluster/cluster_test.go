package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

const clients = 9

// minimums is what every round must have exercised.
var minimums = workload.Counts{"leader changes": 1, "dropped packets": 1, "Set": 30, "Get": 30, "Incr": 20, "LockAcquire": 10, "SeqNext": 20,
	"TTL lock handovers judged": 1,
	"timestamps":                20, "transfers": 5, "account reads": 5, "leases": 3, "lease reads": 10, "fenced writes": 1, "fenced writes refused": 1}

// TestFaults injects faults into a cluster under load, in rounds, and checks each round.
func TestFaults(t *testing.T) {
	rng, seed := newRand(t)
	// Every node has every partition, so any connected majority can serve.
	p := launch(t, *nodesFlag, "--partitions", "4", "--replication-factor", fmt.Sprint(*nodesFlag), "--log-segment-bytes", "8388608", "--checkpoint-interval-ms", "2000")
	n := &rounds{Nemesis: &nemesis.Nemesis{Cluster: p, Rng: rng, Replication: *nodesFlag}, minimums: minimums}
	end := time.Now().Add(time.Duration(*minutesFlag * float64(time.Minute)))
	checked, given := 0, 0
	for round := 1; ; round++ {
		w := workload.New(fmt.Sprintf("%d.", round), seed+uint64(round))
		n.start(w)
		plan := n.plan(*minutesFlag > 0)
		n.round(t, plan, round, seed)
		if t.Failed() {
			return
		}
		checked, given = checked+w.Checked(), given+len(plan)
		if !time.Now().Before(end) {
			break
		}
	}
	for _, i := range p.Members() {
		if err := p.Stop(i); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d operations checked, %d faults injected, 0 violations", checked, given)
}

// rounds runs rounds of faults on one cluster.
type rounds struct {
	*nemesis.Nemesis
	load      *workload.Workload
	leases    *workload.Leases    // nil if the round has no lease workload
	queue     *workload.Queue     // may be nil
	stream    *workload.Stream    // may be nil
	pipelines *workload.Pipelines // may be nil
	ttlLocks  *workload.TTLLocks  // may be nil
	minimums  workload.Counts
	lockWait  time.Duration // see workload.Conn
	pause     time.Duration // workload.Workload.Pause; 0 selects a short one
}

// start starts the clients of all workloads.
func (n *rounds) start(w *workload.Workload) {
	w.Pause = cmp.Or(n.pause, 40*time.Millisecond)
	n.Observer, n.load = w, w
	w.Run(clients, n.targets, (*workload.Client).Mixed)
	n.leases = workload.NewLeases(w)
	w.Run(2, n.targets, n.leases.Step)
	w.Run(1, n.targets, n.leases.Read)
	n.queue = workload.NewQueue(w)
	w.Run(2, n.targets, n.queue.Step)
	n.stream = workload.NewStream(w)
	w.Run(2, n.targets, n.stream.Step)
	n.pipelines = workload.NewPipelines(w)
	w.Run(1, n.targets, n.pipelines.Step)
	n.ttlLocks = workload.NewTTLLocks(w)
	w.Go(w.NewClient(n.targets()...), 100*time.Millisecond, n.ttlLocks.Step)
}

// plan returns a round's faults: the basic ones, and either two or all of the others.
func (n *rounds) plan(all bool) []nemesis.Fault {
	rest := n.possible(nemesis.More)
	n.Rng.Shuffle(len(rest), func(i, k int) { rest[i], rest[k] = rest[k], rest[i] })
	if !all {
		rest = rest[:2]
	}
	plan := append(slices.Clone(nemesis.Basic), rest...)
	n.Rng.Shuffle(len(plan), func(i, k int) { plan[i], plan[k] = plan[k], plan[i] })
	return plan
}

// possible returns the faults that this machine supports.
func (n *rounds) possible(kinds ...[]nemesis.Fault) []nemesis.Fault {
	return slices.DeleteFunc(slices.Concat(kinds...), func(f nemesis.Fault) bool { return f.Unsupported != nil && f.Unsupported(n.Nemesis) != "" })
}

// targets returns one client's connections to all members.
func (n *rounds) targets() (all []workload.Target) {
	for _, i := range n.Members() {
		t := n.load.NewConn(framework.Name(i), n.Addr(i, framework.ClientPort))
		t.LockWait = n.lockWait
		all = append(all, t)
	}
	return all
}

// round injects the faults, stops the running clients, and checks their history.
func (n *rounds) round(t *testing.T, plan []nemesis.Fault, round int, seed uint64) {
	dropped, changes := n.Net.Dropped(), n.LeaderChanges
	var err error
	for _, f := range plan {
		if err = n.Inject(f); err != nil {
			break
		}
	}
	err = errors.Join(err, n.Heal())
	n.load.Stop()
	if err == nil {
		err = n.finish()
	}
	n.load.Count("leader changes", n.LeaderChanges-changes)
	n.load.Count("dropped packets", n.Net.Dropped()-dropped)
	kept := filepath.Join(os.TempDir(), "kahuna-cluster-failed")
	if mk := os.MkdirAll(kept, 0o700); mk != nil {
		t.Fatal(mk)
	}
	var found []string
	if err == nil {
		found = n.load.Check(kept)
	}
	if err == nil && n.leases != nil {
		found = append(found, n.leases.Check()...)
	}
	if err == nil && n.queue != nil {
		found = append(found, n.queue.Check()...)
	}
	if err == nil && n.stream != nil {
		found = append(found, n.stream.Check()...)
	}
	if err == nil && n.pipelines != nil {
		found = append(found, n.pipelines.Check()...)
	}
	if err == nil && n.ttlLocks != nil {
		found = append(found, n.ttlLocks.Check()...)
	}
	if err != nil || len(found) > 0 {
		history := filepath.Join(kept, "history.txt")
		t.Errorf("round %d: %v\n%s\nto repeat: go test ./tests/cluster -run %s -seed %d -nodes %d -hot-lock %d\nhistory in %s (%v)\n%s", round, err,
			workload.Summary(found), t.Name(), seed, n.Size(), *hotLockFlag, history, n.load.Save(history), n.Logs())
		return
	}
	_ = os.Remove(kept) // empty unless an earlier run failed
	if err := n.load.Counts().AtLeast(n.minimums); err != nil {
		t.Errorf("round %d: %v", round, err)
	}
	t.Logf("round %d: %d operations checked: %s", round, n.load.Checked(), n.load.Counts())
}

// finish waits until all locks are free and all replicas are placed, and reads the final state.
func (n *rounds) finish() error {
	c := n.load.NewClient(n.targets()...)
	defer c.Close()
	ask := c.Asker(func(try func() error) error { return n.Await(nemesis.RecoverMax, try) })
	if err := n.Await(nemesis.RecoverMax+workload.LeaseMax, func() error { return n.load.LocksFree(ask) }); err != nil {
		return err
	}
	if err := n.Await(nemesis.RecoverMax, n.Placed); err != nil {
		return err
	}
	if n.leases != nil {
		if err := n.Await(nemesis.RecoverMax, func() error { return n.leases.Finish(c) }); err != nil {
			return err
		}
	}
	if n.queue != nil {
		if err := n.Await(nemesis.RecoverMax, func() error { return n.queue.Finish(c) }); err != nil {
			return err
		}
	}
	if n.stream != nil {
		if err := n.Await(nemesis.RecoverMax, func() error { return n.stream.Finish(c) }); err != nil {
			return err
		}
	}
	return n.load.Finish(ask)
}
