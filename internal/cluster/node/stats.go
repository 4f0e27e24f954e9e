package node

import (
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/state/recordcache"
	"kahuna/raftgroup/wal"
)

// Stats holds the statistics of a node's subsystems, and the values that take several subsystems or
// replicas to compute. Cluster-wide values come from the local copy of the cluster state.
type Stats struct {
	NodeID         string
	ClusterID      string
	ClusterVersion int
	Nodes          int           // members of the cluster
	Placement      error         // why replicas are not all placed, reachable and caught up, or nil
	FaultTolerance int           // how many more nodes may be lost now
	SafeAge        time.Duration // age of the safe point; 0 if there is none yet
	Watchers       int           // clients blocked on the change feed at this node

	// These are sums over the replicas of this node.
	Replicas    int
	OpsWritten  uint64
	OpsRead     uint64
	Entries     uint64
	QueuedOps   int    // operations that wait for a log entry
	Waiters     int    // waiters for locks, including detached ones
	ChangePages uint64 // pages of the change feed that were served

	// These cover the partitions that this node leads.
	Led       []uint32 // ascending, including 0 (meta)
	Leaders   int
	OpsPerSec uint64 // over about the last minute
	LedBytes  uint64 // an estimate
	Keys      int64
	LocksHeld int
	Leases    int

	Leading      *partition.Metrics   // keeps changing
	LogSyncTimes *histogram.Durations // keeps changing
	Log          wal.Stats
	StoreBytes   int64 // zero if the store cannot be read
	RecordCache  recordcache.Stats
	GC           gc.Stats
	Consistency  consistency.Stats
}

// Stats returns the node's current statistics. It does not block.
func (n *Node) Stats() Stats {
	state, own := n.router.State(), n.status.Local(false)
	tolerance, problem := n.status.Health(state)
	s := Stats{
		NodeID: n.cfg.Identity.Node(), ClusterID: n.cfg.Identity.Cluster(), ClusterVersion: n.router.Version().Get().Number(),
		Nodes: len(state.Members()), FaultTolerance: tolerance, OpsPerSec: own.OpsPerSec,
		Watchers: n.watch.Waiting() + n.waits.KeyWaiters(),
		Leading:  &n.metrics, LogSyncTimes: n.log.SyncTimes(), Log: n.log.Stats(),
		RecordCache: n.caches.RecordStats(), GC: n.gc.Stats(), Consistency: n.checker.Stats(),
	}
	s.StoreBytes, _ = n.store.Size()
	for _, r := range n.Replicas() {
		s.addReplica(r)
	}
	slices.Sort(s.Led)
	for i := range own.Replicas {
		s.LedBytes += own.Replicas[i].Bytes
	}
	s.Placement = errors.Join(state.Complete(), n.controller.Pending(), state.CheckReachable(n.status.Unreachable))
	if s.Placement == nil {
		s.Placement = problem
	}
	if s.GC.SafePoint > 0 {
		s.SafeAge = max(0, n.cfg.Clock.Wall().Sub(time.UnixMilli(s.GC.SafePoint.UnixMilli())))
	}
	return s
}

func (s *Stats) addReplica(r *partition.Replica) {
	written, read, entries := r.Stats()
	s.OpsWritten, s.OpsRead, s.Entries = s.OpsWritten+written, s.OpsRead+read, s.Entries+entries
	s.QueuedOps += r.QueuedOps()
	s.Waiters += r.Locks().Waiters()
	s.ChangePages += r.ChangePages()
	if r.Leads() {
		s.Led = append(s.Led, r.ID())
	}
	if r.ID() != fsm.Meta {
		s.Replicas++
		if r.Leads() {
			s.Leaders++
			s.Keys += r.Machine().State().Live[op.SpaceKey]
			locks, leases := r.Locks().Held()
			s.LocksHeld, s.Leases = s.LocksHeld+locks, s.Leases+leases
		}
	}
}
