package node

import (
	"cmp"
	"context"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Config configures a node. DataDir, Clock, Network and RandomID are required. A zero limit or
// duration selects the default of the package that uses it.
type Config struct {
	DataDir  string
	Clock    clock.Clock
	Network  raftgroup.Network
	RandomID func() string        // returns 40 random hexadecimal digits
	Identity *membership.Identity // nil to read it from DataDir
	Join     []string             // peer addresses of members; a new node without any creates a cluster
	BootID   string               // identifies this boot of the machine; empty for the kernel's
	DiskFree func() (uint64, error)
	Timing   raftgroup.Timing
	Logger   zerolog.Logger

	// BootstrapExpect, Resolve and MemberCallers are described in membership.Config.
	BootstrapExpect int
	Resolve         func(ctx context.Context, addr string) ([][]string, error)
	MemberCallers   func() []string

	// Groups, if set, replaces Raft in simulations. It receives the node's ID and raftgroup.HostConfig.Marks.
	Groups func(node string, marks raftgroup.Marks) partition.Groups
	// KeepLeaders disables automatic leadership transfers, for simulations with faults. An
	// interrupted transfer leaks two goroutines in hashicorp/raft, and a synctest bubble cannot end
	// with them.
	KeepLeaders bool

	// Register, if set, is called by Open before the node serves RPCs. Packages above the node
	// register their handlers in it.
	Register func(rpc.Peers)
	// OnFault, if set, is called once after a fatal error. The owner must close the node and exit.
	OnFatal func(error)
	// OnChanges, if set, receives the changes of keys in the partitions that this node leads. It
	// runs on their apply goroutines, possibly before Open returns, and must not block.
	OnChanges func([]mvcc.Change)
	// OnLease, if set, receives the work on leases in the partitions that this node leads. It is
	// called like OnChanges. Without it, leases are sealed but their names are not released.
	OnLease func(op.LeaseID, partition.LeaseTask)
	// OnJoined, if set, is called when the node first learns the ID of its cluster. Connections
	// made before then may lead to nodes of another cluster.
	OnJoined func()

	// The node advertises these to other nodes and to clients.
	Name        string
	ClientAddr  string
	ClusterAddr string
	Zone        string

	// VersionsBehind creates a new cluster this many versions below the newest, for tests of the
	// upgrade. At version 1 the node writes the formats of release 1.0.0, but cannot serve commands.
	VersionsBehind int
	// Restoring keeps the node from deleting data by itself; see gc.Config.
	Restoring bool
	// Build identifies the binary in NODE LIST.
	Build string
	// ManualFinalize keeps the cluster version from rising without NODE FINALIZE.
	ManualFinalize bool

	Partitions  int              // of a new cluster
	Replication int              // of a new cluster
	DeadAfter   time.Duration    // overrides Limits.DeadAfter
	Limits      placement.Limits // used while this node leads the meta group

	CheckInterval time.Duration // between comparisons of a partition's replicas; 0 disables them

	RequestTimeout   time.Duration
	ReplicaStaleness time.Duration // maximum staleness of READONLY reads
	ClockBound       time.Duration // how far the TSO's durable bound runs ahead
	ClockJumpMax     time.Duration // largest jump of the wall clock that the TSO follows
	QueueOpsMax      int           // per partition
	QueueBytesMax    int           // per partition
	LockWaitersMax   int           // per lock
	WaitersMax       int           // for all locks that this node leads

	MemoryBytes        int64 // the process's budget, which sizes the caches; 0 means none
	MemtableBytes      int64
	MemtableFlushBytes int64 // see storage.Options.FlushBytes
	BlockCacheBytes    int64
	LogSegmentBytes    int64
	CheckpointInterval time.Duration
	DiskReserveBytes   uint64

	RecordRetention     time.Duration // retention of transaction records, from the transaction's start; at least 10 minutes
	HistoryRetention    time.Duration // must exceed the lifetime of any transaction
	HistoryBytesMax     int64         // 0 for no limit
	HistoryCollectRate  int           // versions per second
	HistoryHoldsMax     int
	HistoryUserHoldsMax int
}

func (c *Config) setDefaults() {
	c.Partitions = cmp.Or(c.Partitions, membership.DefaultPartitions)
	c.Replication = cmp.Or(c.Replication, membership.DefaultReplication)
	c.Limits = cmp.Or(c.Limits, placement.DefaultLimits())
	c.DeadAfter = cmp.Or(c.DeadAfter, placement.DefaultLimits().DeadAfter)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, router.DefaultTimeout)
	c.ReplicaStaleness = cmp.Or(c.ReplicaStaleness, router.DefaultMaxStaleness)
	c.ClockBound = cmp.Or(c.ClockBound, tso.DefaultBoundAhead)
	c.ClockJumpMax = cmp.Or(c.ClockJumpMax, tso.DefaultMaxJump)
	c.QueueOpsMax = cmp.Or(c.QueueOpsMax, partition.DefaultQueueOps)
	c.QueueBytesMax = cmp.Or(c.QueueBytesMax, partition.DefaultQueueBytes)
	c.LockWaitersMax = cmp.Or(c.LockWaitersMax, wait.DefaultLockWaitersMax)
	c.WaitersMax = cmp.Or(c.WaitersMax, wait.DefaultWaitersMax)
	c.CheckpointInterval = cmp.Or(c.CheckpointInterval, gc.DefaultCheckpointInterval)
	c.RecordRetention = cmp.Or(c.RecordRetention, gc.DefaultRecordRetention)
	c.HistoryRetention = cmp.Or(c.HistoryRetention, gc.DefaultRetention)
	c.HistoryCollectRate = cmp.Or(c.HistoryCollectRate, gc.DefaultCollectRate)
	c.HistoryHoldsMax = cmp.Or(c.HistoryHoldsMax, gc.DefaultHoldsMax)
	c.HistoryUserHoldsMax = cmp.Or(c.HistoryUserHoldsMax, gc.DefaultUserHoldsMax)
	c.Limits.DeadAfter = c.DeadAfter
	c.Timing.MaxAppendEntries = cmp.Or(c.Timing.MaxAppendEntries, c.appendEntriesMax())
}
