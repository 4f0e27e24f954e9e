package node

import (
	"errors"
	"math"
	"slices"

	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/state/recordcache"
)

// Stats is a snapshot of a node's counters and gauges. Cluster-wide values come from the local copy
// of the cluster state.
type Stats struct {
	NodeID         string
	ClusterID      string
	ClusterVersion int
	Nodes          int // members of the cluster
	Replication    int // replication factor, limited to the number of nodes
	Partitions     int // in the range map
	Replicas       int // on this node
	Leaders        int
	Led            []uint32 // partitions that this node leads, ascending, including 0 (meta)
	Moving         int      // replica changes in flight in the cluster
	Splitting      int      // splits in flight in the cluster
	Merging        int      // merges in flight in the cluster
	OpsPerSec      uint64   // in the partitions led here, over about the last minute
	LedBytes       uint64   // estimated size of the partitions led here
	Placement      error    // why replicas are not all placed, reachable and caught up, or nil
	FaultTolerance int      // how many more nodes may be lost now
	OpsWritten     uint64
	OpsRead        uint64
	Entries        uint64
	QueuedOps      int                // operations that wait for a log entry
	Waiters        int                // waiters for locks led here, including detached ones
	Watchers       int                // clients blocked on the change feed at this node
	ChangePages    uint64             // pages of changes served
	Keys           int64              // in the partitions led here
	LocksHeld      int                // in the partitions led here
	Leases         int                // in the partitions led here
	Leading        *partition.Metrics // keeps changing
	RecordCache    recordcache.Stats
	LogSyncTimes   *histogram.Durations // keeps changing
	LogSyncs       uint64
	LogWritten     uint64
	LogBytes       int64
	StoreBytes     int64
	MemoryBudget   int64
	DiskLow        int // 1 while writes are refused

	ReplicaReads          uint64 // READONLY operations served by a local replica
	ReplicaReadsForwarded uint64 // READONLY operations forwarded to a leader
	ReplicaStaleness      int64  // maximum staleness of replica reads, in milliseconds

	Consistency consistency.Stats

	// ClockOffset is how many seconds cluster time is ahead of the wall clock, or NaN if that is unknown.
	ClockOffset float64

	SafePoint op.Timestamp // GC safe point; 0 if there is none yet
	SafeAge   int64        // age of the safe point, in milliseconds
	Holds     int
	Collected uint64 // versions collected by the leaders on this node

	HistoryBytes    int64  // at the last measurement
	HistoryBytesMax int64  // 0 if there is no limit
	HistoryExcess   int64  // bytes above the limit that a hold or the minimum retention keeps
	EarlyAdvances   uint64 // times that this node raised the safe point because of the limit
	DiskFree        uint64
	DiskReserved    uint64 // free bytes below which writes are refused
}

// Stats returns the node's current statistics. It does not block.
func (n *Node) Stats() Stats {
	s := Stats{NodeID: n.cfg.Identity.Node(), ClusterID: n.cfg.Identity.Cluster(), Partitions: len(n.router.Routes().ByID)}
	s.MemoryBudget = n.cfg.MemoryBytes
	state := n.router.State()
	s.ClusterVersion = n.router.Version().Get().Number()
	s.Nodes = len(state.Members())
	s.Replication = min(state.Replication, s.Nodes)
	for _, r := range n.Replicas() {
		s.addReplica(r)
	}
	s.Watchers = n.watch.Waiting() + n.waits.KeyWaiters()
	for i := range state.Changes {
		switch state.Changes[i].Kind {
		case placement.SetReplicas:
			s.Moving++
		case placement.Split:
			s.Splitting++
		case placement.Merge:
			s.Merging++
		}
	}
	own := n.status.Local(false)
	s.OpsPerSec = own.OpsPerSec
	for i := range own.Replicas {
		s.LedBytes += own.Replicas[i].Bytes
	}
	slices.Sort(s.Led)
	s.Placement = errors.Join(state.Complete(), n.controller.Pending(), state.CheckReachable(n.status.Unreachable))
	health := n.status.Health(state)
	if s.FaultTolerance = health.FaultTolerance; s.Placement == nil {
		s.Placement = health.Problem
	}
	s.Leading, s.LogSyncTimes, s.HistoryBytes = &n.metrics, n.log.SyncTimes(), n.gc.HistoryBytes()
	s.RecordCache = n.caches.RecordStats()
	log := n.log.Stats()
	s.LogSyncs, s.LogWritten, s.LogBytes = log.Syncs, log.Bytes, int64(log.DiskBytes)
	if store, err := n.store.Stats(); err == nil {
		s.StoreBytes = store.TableBytes
	}
	s.HistoryBytesMax, s.HistoryExcess, s.EarlyAdvances = n.gc.HistoryLimit()
	s.DiskFree, _ = n.disk.Free()
	s.DiskReserved = n.disk.Reserved()
	if n.disk.Low() {
		s.DiskLow = 1
	}
	s.ReplicaReads, s.ReplicaReadsForwarded = n.router.ReplicaReader().Stats()
	s.ReplicaStaleness = n.cfg.ReplicaStaleness.Milliseconds()
	s.SafePoint, s.Holds = n.gc.History().Local()
	s.Consistency = n.checker.Stats()
	s.Collected = n.gc.Collected()
	s.ClockOffset = math.NaN()
	if offset, ok := n.tso.Offset(); ok {
		s.ClockOffset = offset.Seconds()
	}
	if s.SafePoint > 0 {
		s.SafeAge = max(0, n.cfg.Clock.Wall().UnixMilli()-s.SafePoint.UnixMilli())
	}
	return s
}

func (s *Stats) addReplica(r *partition.Replica) {
	written, read, entries := r.Stats()
	s.OpsWritten, s.OpsRead, s.Entries = s.OpsWritten+written, s.OpsRead+read, s.Entries+entries
	s.QueuedOps += r.QueuedOps()
	s.Waiters += r.Waiters()
	s.ChangePages += r.ChangePages()
	if r.Leads() {
		s.Led = append(s.Led, r.ID())
	}
	if r.ID() != fsm.Meta {
		s.Replicas++
		if r.Leads() {
			s.Leaders++
			s.Keys += r.Machine().State().Live[op.SpaceKey]
			locks, leases := r.Held()
			s.LocksHeld, s.Leases = s.LocksHeld+locks, s.Leases+leases
		}
	}
}
