package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// TestHotLock injects each fault while a few clients hand one lock to each other without
// pausing. Each round has one fault, because the lock checker compares every pair of grants.
func TestHotLock(t *testing.T) {
	if *hotLockFlag == 0 {
		t.Skip("long test; run it with -hot-lock 1")
	}
	rng, seed := newRand(t)
	p := launchWith(t, framework.ClusterConfig{Nodes: *nodesFlag, DiskBytes: 1 << 30, Args: []string{"--partitions", "1", "--replication-factor", fmt.Sprint(*nodesFlag),
		"--memtable-bytes", "33554432", "--log-segment-bytes", "8388608", "--disk-reserve-bytes", fmt.Sprint(nemesis.Reserve)}})
	n := &rounds{Nemesis: &nemesis.Nemesis{Cluster: p, Rng: rng, Replication: *nodesFlag}, minimums: workload.Counts{"grants": 20}, lockWait: time.Second}
	checked, grants := 0, 0
	plan := slices.Repeat(n.possible(nemesis.Basic, nemesis.More, nemesis.Disks), *hotLockFlag)
	for k, f := range plan {
		w := workload.New(fmt.Sprintf("%d.", k), seed+uint64(k))
		w.Pause = time.Nanosecond
		n.Observer, n.load = w, w
		w.Run(4, n.targets, (*workload.Client).HotLock)
		n.round(t, []nemesis.Fault{f}, k, seed)
		if t.Failed() {
			return
		}
		checked, grants = checked+w.Checked(), grants+w.Seen("grants")
	}
	if p.LeaderChanges == 0 {
		t.Error("vacuous: no leader has changed")
	}
	t.Logf("%d operations checked, %d grants, %d faults injected, %d leader changes, 0 violations", checked, grants, len(plan), p.LeaderChanges)
}
