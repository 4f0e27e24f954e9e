package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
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
	n := &nemesis.Nemesis{Cluster: p, Rng: rng, Replication: *nodesFlag}
	checked, grants := 0, 0
	faults := slices.DeleteFunc(slices.Concat(nemesis.Basic, nemesis.Disks), func(f nemesis.Fault) bool { return f.Unsupported != nil && f.Unsupported(n) != "" })
	plan := slices.Repeat(faults, *hotLockFlag)
	for k, f := range plan {
		r := round.New(n, fmt.Sprintf("%d.", k), seed+uint64(k))
		r.LockWait = time.Second
		r.StartHotLock()
		runRound(t, r, f)
		checked, grants = checked+r.Load.Checked(), grants+r.Load.Seen("grants")
	}
	if p.LeaderChanges == 0 {
		t.Error("vacuous: no leader has changed")
	}
	t.Logf("%d operations checked, %d grants, %d faults injected, %d leader changes, 0 violations", checked, grants, len(plan), p.LeaderChanges)
}
