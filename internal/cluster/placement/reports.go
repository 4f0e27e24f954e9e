package placement

import (
	"time"

	"kahuna/internal/op"
)

// Reports holds the status of each node, by ID, as the meta leader received it. A node without a
// report neither gains nor loses replicas.
type Reports map[string]NodeReport

// NodeReport is the status that a node reported.
type NodeReport struct {
	Condition
	Age       time.Duration // The time since the last response, or since the node was first polled.
	Unheard   bool          // The node has responded to none of the polls that count. It is not live, but can become dead.
	DiskUsed  int64         // Used bytes of the data directory's file system.
	DiskFree  int64         // Free bytes. If both are 0, they are unknown.
	OpsPerSec uint64        // The load of all its replicas.
	Replicas  []ReplicaReport
	Workload  *Workload // It is nil if unknown.
}

func (n *NodeReport) live(l Limits) bool { return !n.Unheard && n.Age <= l.LiveWithin }

// diskFullPct is the disk usage from which a node gets no new replicas.
const diskFullPct = 85

func (n *NodeReport) full() bool {
	all := float64(n.DiskUsed + n.DiskFree)
	return all > 0 && float64(n.DiskUsed) >= all*diskFullPct/100
}

// ReplicaReport is the status of one replica, which may belong to the meta group. Only a leader
// sets the fields after Members.
type ReplicaReport struct {
	Range   uint32
	Leads   bool
	Term    uint64
	Applied uint64   // The applied log index.
	Empty   bool     // The replica is waiting for its first snapshot.
	Members []Member // The configuration. Live and CaughtUp are valid only from a leader.

	// Stuck is set if entries wait, and the leader has applied none for longer than a slow cluster needs.
	Stuck bool

	// Measured is for how long this leader has measured the range with its current bounds, or 0.
	Measured     time.Duration
	Bytes        uint64 // The approximate size in the store.
	OpsPerSec    uint64 // Reads and writes, over about the last minute.
	WritesPerSec uint64
	HalfLoad     op.Position // The position that halves the load, or zero if there is none.
	HalfSize     op.Position // The position that halves the size, or zero if there is none.
}

// Limits bound what Plan does. A field may be 0 only where its comment says so.
type Limits struct {
	LiveWithin time.Duration // A node that responded within this time is live.
	// A node that is unreachable for this long is dead, and its replicas are replaced.
	DeadAfter     time.Duration
	ChangesAtOnce int // Concurrent membership changes in the cluster. Half are reserved for repairs.
	CopiesAtOnce  int // Concurrent incoming copies per node.
	Transfers     int // Leadership transfers per pass; 0 disables.
	// AlwaysSpread balances the leaders even if every node holds every partition. Tests of the paths between
	// leaders set it.
	AlwaysSpread bool
	// Tolerated imbalance, in percent of the average. A difference of 1 is always tolerated.
	SlackPct int

	CopyBytesPerSec int64 // The target rate of all replica copies together.
	// The time, plus an allowance for its size, in which a new replica must catch up.
	CatchUpWithin time.Duration
	AvoidFor      time.Duration // How long a node gets no replica of a range after failing to catch up.
	Cooldown      time.Duration // The cooldown after a change.

	// SplitLoad is the operations per second at which LoadAlone splits a range. 0 disables all splits by load.
	SplitLoad  uint64
	SplitAfter time.Duration // How long that load, or the saturation of a leader, must last.
	// LoadAlone splits a range at SplitLoad, regardless of its leader's saturation and of the transactions that
	// cross the border.
	LoadAlone     bool
	SplitBytes    uint64        // The size, including the history, at which a range is split; 0 disables.
	MergeAfter    time.Duration // How long two neighbours must stay unchanged before a merge; 0 disables.
	SplitsAtOnce  int           // Concurrent splits and merges in the cluster.
	RangesPerNode int           // Splitting by load stops at this many ranges per live node.
	ChangeWithin  time.Duration // A split or merge that takes longer is canceled.
}

// DefaultLimits returns limits that suit clusters of any size.
func DefaultLimits() Limits {
	return Limits{LiveWithin: 10 * time.Second, DeadAfter: 5 * time.Minute, ChangesAtOnce: 64, CopiesAtOnce: 16, Transfers: 64, SlackPct: 5,
		CopyBytesPerSec: 32 << 20, CatchUpWithin: 10 * time.Minute, AvoidFor: 30 * time.Minute, Cooldown: time.Minute,
		SplitLoad: 50_000, SplitAfter: time.Minute, SplitBytes: 5 << 30, MergeAfter: 15 * time.Minute, SplitsAtOnce: 8, RangesPerNode: 256,
		ChangeWithin: time.Minute}
}

// Two neighbours are merged only if together they are mergeBelow times below the split limits, so
// that the result is far from being split again.
const mergeBelow = 4

// copyWindow is how many seconds' worth of copies may be in progress.
const copyWindow = 10
