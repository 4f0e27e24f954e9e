package cluster

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// TestAHotLockThroughFaults has a few clients pass one lock on without a rest, so that nodes poll and write their logs asynchronously
// (docs/adr/0021), and brings each fault while they do. The clients of other tests rest too much for that. A round has one fault, as the
// checker of locks compares each grant with each other.
func TestAHotLockThroughFaults(t *testing.T) {
	if *hotLockFlag == 0 {
		t.Skip("needs a machine that does nothing else: -hot-lock 1")
	}
	rng, seed := dice(t)
	p := launchWith(t, framework.ClusterConfig{Nodes: *nodesFlag, DiskBytes: 1 << 30, Args: []string{"--partitions", "1", "--replication-factor", fmt.Sprint(*nodesFlag),
		"--memtable-bytes", "33554432", "--log-segment-bytes", "8388608", "--disk-reserve-bytes", fmt.Sprint(nemesis.Reserve)}})
	n := &rounds{Nemesis: &nemesis.Nemesis{Cluster: p, Rng: rng, Replication: *nodesFlag}, floors: map[string]int{"grants": 20}, lockWait: time.Second}
	checked, grants := 0, 0
	plan := slices.Repeat(n.possible(nemesis.Basic, nemesis.More, nemesis.Disks), *hotLockFlag)
	for k, f := range plan {
		w := workload.New(fmt.Sprintf("%d.", k), seed+uint64(k))
		w.Pause = time.Nanosecond
		n.Watch, n.load = w, w
		n.round(t, []nemesis.Fault{whilePolling(f)}, k, seed, w.PassLock(4, n.targets))
		if t.Failed() {
			return
		}
		checked, grants = checked+w.Checked(), grants+w.Seen("grants")
	}
	if p.Changes == 0 {
		t.Error("vacuous: no leader has changed")
	}
	t.Logf("%d operations checked, %d grants, %d faults given, %d changes of leader, 0 violations", checked, grants, len(plan), p.Changes)
}

// whilePolling is a fault that waits until two nodes have polled for most of the time since it last looked.
func whilePolling(f nemesis.Fault) nemesis.Fault {
	begin := f.Begin
	f.Begin = func(n *nemesis.Nemesis) ([]int, bool, error) {
		last, since := map[int]float64{}, time.Now()
		err := n.Await(nemesis.RecoverMax, func() error {
			polling, took := 0, time.Since(since)
			since = time.Now()
			for _, i := range n.Members() {
				now, err := framework.Metric(n.Addr(i, framework.AdminPort), "kahuna_busy_poll_seconds_total")
				if err != nil {
					return err
				}
				if before, known := last[i]; known && now-before > took.Seconds()/2 {
					polling++
				}
				last[i] = now
			}
			if polling < 2 {
				return errors.New("vacuous: the nodes don't poll")
			}
			return nil
		})
		if err != nil {
			return nil, true, err
		}
		return begin(n)
	}
	return f
}
