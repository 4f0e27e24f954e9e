package node

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// Settings holds what an operator can set for a node. Most of it is the configuration of a
// subsystem, which Open completes and passes on.
type Settings struct {
	DataDir string
	// The node advertises Name and Zone to other nodes and to clients.
	Name string
	Zone string
	membership.JoinConfig

	MemoryBytes      int64 // the process's budget, which sizes the caches; 0 means none
	DiskReserveBytes uint64
	WaitersMax       int64 // for all locks that this node leads

	Store       storage.Options
	Log         wal.Options
	Timing      raftgroup.Timing
	TSO         tso.Config
	Router      router.Config
	Partition   partition.Limits
	Limits      placement.Limits // used while this node leads the meta group
	GC          gc.Config
	Consistency consistency.Config
}

// DefaultSettings returns the settings of a server for which the operator has set nothing.
func DefaultSettings() Settings {
	return Settings{
		DataDir:          "./kahuna-data",
		JoinConfig:       membership.DefaultJoinConfig(),
		DiskReserveBytes: 256 << 20,
		WaitersMax:       partition.DefaultWaitersMax,
		Store:            storage.Options{MemTableBytes: storage.DefaultMemTableBytes},
		Log:              wal.Options{SegmentBytes: wal.DefaultSegmentBytes},
		Timing:           raftgroup.Timing{HeartbeatTimeout: raftgroup.DefaultHeartbeatTimeout},
		TSO:              tso.DefaultConfig(),
		Router:           router.DefaultConfig(),
		Partition:        partition.DefaultLimits(),
		Limits:           placement.DefaultLimits(),
		GC:               gc.DefaultConfig(),
		Consistency:      consistency.Config{Interval: consistency.DefaultInterval},
	}
}

// Config configures a node. Settings, Clock, Network and RandomID are required.
type Config struct {
	Settings
	Clock    clock.Clock
	Network  raftgroup.Network
	RandomID func() string        // returns 40 random hexadecimal digits
	Identity *membership.Identity // nil to read it from DataDir
	BootID   string               // identifies this boot of the machine; empty for the kernel's
	DiskFree func() (uint64, error)
	Logger   zerolog.Logger
	Gate     *cpugate.Gate // admits long reads; nil admits all

	// LogDiskFree is like DiskFree for the log's volume. It is nil if the log shares the volume of DataDir.
	LogDiskFree func() (uint64, error)

	// CPU and RoutingClients are described in nodestatus.Config.
	CPU            func() (used, waited time.Duration, cores int)
	RoutingClients func() bool
	// Resolve, MemberCallers, UsesPeerKey and WatchesForeign are described in membership.Config.
	Resolve        func(ctx context.Context, addr string) ([][]string, error)
	MemberCallers  func() []string
	UsesPeerKey    bool
	WatchesForeign bool

	// Groups, if set, replaces Raft in simulations. It receives the node's ID and raftgroup.HostConfig.Piggyback.
	Groups func(node string, piggyback raftgroup.Piggyback) partition.Groups
	// KeepLeaders disables automatic leadership transfers, for simulations with faults. An
	// interrupted transfer leaks two goroutines in hashicorp/raft, and a synctest bubble cannot end
	// with them.
	KeepLeaders bool

	// Register, if set, is called by Open before the node serves RPCs. Packages above the node
	// register their handlers in it.
	Register func(rpc.Peers)
	// OnFatal, if set, is called once after a fatal error. The owner must close the node and exit.
	OnFatal func(error)
	// OnChanges, if set, receives the changes of keys in the partitions that this node leads. It
	// runs on their apply goroutines, possibly before Open returns, and must not block.
	OnChanges func([]mvcc.Change)
	// OnLease, if set, receives the work on leases in the partitions that this node leads. It is
	// called like OnChanges. Without it, leases are sealed but their names are not released.
	OnLease func(op.LeaseID, locktable.LeaseTask)
	// OnJoined, if set, is called when the node first learns the ID of its cluster. Connections
	// made before then may lead to nodes of another cluster.
	OnJoined func()

	// The node advertises these to other nodes and to clients.
	ClientAddr  string
	ClusterAddr string

	// VersionsBehind creates a new cluster this many versions below the newest, for tests of the
	// upgrade. Below op.Oldest the node writes the formats of that version, but cannot serve commands.
	VersionsBehind int
	// Build identifies the binary in NODE LIST.
	Build string
	// ManualFinalize keeps the cluster version from rising without NODE FINALIZE.
	ManualFinalize bool
}
