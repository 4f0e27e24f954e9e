package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/invalidation"
	"kahuna/internal/cluster/lockwait"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/cluster/watch"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// Config is what a node is made of. Clock, Network and RandomID are required; the rest has defaults.
type Config struct {
	DataDir  string
	Clock    clock.Clock
	Network  raftgroup.Network // addresses are those of Join and of the other nodes' networks
	RandomID func() string     // a new 40-digit hexadecimal identity
	Identity *Identity         // of the data directory, when the caller has opened it; nil: it is opened
	Join     []string          // peer addresses of a cluster's nodes. A new node with none makes a new cluster
	BootID   string            // of the machine; empty: the kernel's
	DiskFree func() (uint64, error)
	Timing   raftgroup.Timing
	// Groups makes what opens the groups of a node, whose id it is given, in simulations; nil: Raft.
	Groups  func(node string) partition.Groups
	OnFault func(error) // called once when the node can't go on; it must be closed and the process ended
	Logger  zerolog.Logger

	// OnChanges is told what became of names in partitions that this node leads. It is called from their goroutines that apply, also
	// before Open has returned, and must not wait. May be nil.
	OnChanges func([]mvcc.Change)
	// Calls says who answers other nodes' calls of the kinds from 0x30 to 0x4f, which belong to the packages above.
	Calls map[rpc.Kind]rpc.Handler

	// OnBelong is called when this node, which belonged to no cluster, has come to belong to one: connections that were made before may
	// be to nodes of others. May be nil.
	OnBelong func()

	// What the other nodes and clients are told about this one.
	Name        string
	ClientAddr  string
	ClusterAddr string
	Zone        string
	DeadAfter   time.Duration    // of silence of a node, after which its replicas are made anew elsewhere; 5 min
	Limits      placement.Limits // of what this node plans when it leads the meta group, but for DeadAfter; zero: placement.DefaultLimits

	// KeepLeaders keeps this node, when it plans, from moving leaders. For simulations with faults: a transfer that is interrupted leaks
	// two goroutines of hashicorp/raft, with which no bubble of testing/synctest can end.
	KeepLeaders bool

	Partitions         int // of a new cluster
	Replication        int // of a new cluster: replicas of each partition, as far as there are nodes; 3
	RequestTimeout     time.Duration
	ReplicaStaleness   time.Duration // of what a replica answers after READONLY, at most; 5 s
	RecordsKept        time.Duration // of interactive transactions, from their start; RecordsKept, at least 10 minutes
	ClockBound         time.Duration // how far ahead the clock's bound is put; 3 s
	ClockJumpMax       time.Duration // the wall clock is not believed further ahead of the bound than this; 366 days
	QueueOpsMax        int
	QueueBytesMax      int
	LockWaitersMax     int // that wait for one lock
	WaitersMax         int // that wait for locks that this node leads
	ChangesRecentBytes int // of which names have changed lately, for each partition that is led here; 1 MiB
	MemtableBytes      int64
	BlockCacheBytes    int64
	LogSegmentBytes    int64
	CheckpointInterval time.Duration
	DiskReserveBytes   uint64

	HistoryRetention   time.Duration // must be longer than any transaction lives; 24 h
	HistoryCollectRate int           // versions collected in a second; 20,000
	HistoryHoldsMax    int           // 1,000
}

func (c *Config) setDefaults() {
	set := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	set(&c.Partitions, 1)
	set(&c.Replication, 3)
	set(&c.QueueOpsMax, 16384)
	set(&c.QueueBytesMax, 64<<20)
	set(&c.HistoryCollectRate, gc.DefaultCollectRate)
	set(&c.HistoryHoldsMax, gc.DefaultHoldsMax)
	set(&c.LockWaitersMax, lockwait.DefaultLockWaitersMax)
	set(&c.WaitersMax, lockwait.DefaultWaitersMax)
	set(&c.ChangesRecentBytes, 1<<20)
	duration := func(p *time.Duration, v time.Duration) {
		if *p == 0 {
			*p = v
		}
	}
	duration(&c.DeadAfter, 5*time.Minute)
	duration(&c.RequestTimeout, router.DefaultTimeout)
	duration(&c.ReplicaStaleness, router.DefaultMaxStaleness)
	duration(&c.RecordsKept, gc.DefaultRecordRetention)
	duration(&c.ClockBound, tso.DefaultBoundAhead)
	duration(&c.ClockJumpMax, tso.DefaultMaxJump)
	duration(&c.CheckpointInterval, gc.DefaultCheckpointInterval)
	duration(&c.HistoryRetention, gc.DefaultRetention)
	if c.Limits == (placement.Limits{}) {
		c.Limits = placement.DefaultLimits()
	}
	if c.OnFault == nil {
		c.OnFault = func(error) {}
	}
}

// Limits of a unit and of a log entry made of several. A single operation may be larger, up to router.EntryBytesMax.
const (
	entryOps   = 1024
	entryBytes = 1 << 20
)

// Node is one member of a cluster.
type Node struct {
	*router.ReplicaReader

	cfg          Config
	identity     *Identity
	hub          *rpc.Endpoint
	sights       sights
	presence     presence
	own          ownReports
	sizes        atomic.Pointer[map[uint32]sized]
	used         atomic.Uint64 // bytes of the store and the log
	controlling  time.Duration // since when, on the monotonic clock, this node leads the meta group; for control only, as
	store        *storage.Store
	log          *wal.Log
	groups       partition.Groups
	router       *router.Router
	tso          *tso.Service
	disk         *gc.Disk
	waiters      *partition.Quota
	documents    *meta.Store
	watch        *watch.Service
	invalidation *invalidation.Service
	gc           *gc.Collector
	lockWaits    *lockwait.Service
	faulted      sync.Once
	replicas     replicaSet
	births       births
	addresses    map[string]string // of the members, as they are durable; for the goroutine that follows the cluster's state
	claims       claims
	looking      chan struct{} // a sign that this node leads something else than before, or that a member has news
	tended       chan struct{} // a sign that the members of a group were changed
	stepping     chan struct{} // a sign that there may be steps to carry out
	stopping     atomic.Bool   // it has given away what it led
	announced    atomic.Bool   // this process has told the cluster where it is; when that then says otherwise, another one has

	mu       sync.Mutex
	starting error        // why the node can't serve; nil when it may, if its groups have leaders
	served   atomic.Int64 // when it last could, on the monotonic clock; 0: never

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Open opens the node of a data directory, which is made when it is not there. It returns when its replicas are open; it is of
// use once Ready says so. Nobody else may use the directory.
func Open(cfg Config) (*Node, error) {
	cfg.setDefaults()
	n := &Node{cfg: cfg, starting: errors.New("the node is starting"), births: newBirths(), stepping: make(chan struct{}, 1), looking: make(chan struct{}, 1),
		tended: make(chan struct{}, 1)}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.own.life = uint64(cfg.Clock.Wall().UnixNano())
	n.waiters = &partition.Quota{Max: int64(cfg.WaitersMax)}
	n.disk = gc.NewDisk(cfg.DiskFree, cfg.DiskReserveBytes)
	if err := n.open(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.start(n.keepState)
	n.start(n.join)
	n.start(n.watchSizes)
	n.start(n.tend)
	n.start(n.control)
	n.start(n.bear)
	n.start(n.step)
	n.start(n.followLeaders)
	n.start(n.watchMembership)
	n.start(func() { n.gc.Run(n.ctx) })
	return n, nil
}

func (n *Node) start(f func()) { n.running.Go(f) }

func (n *Node) open() (err error) {
	if n.identity = n.cfg.Identity; n.identity == nil {
		if n.identity, err = OpenIdentity(n.cfg.DataDir, n.cfg.RandomID); err != nil {
			return err
		}
	}
	if err := wal.CheckFormat(filepath.Join(n.cfg.DataDir, "log")); err != nil {
		return fmt.Errorf("the log can't be opened: %w", err)
	}
	n.store, err = storage.Open(storage.Options{Dir: filepath.Join(n.cfg.DataDir, "store"), MemTableBytes: n.cfg.MemtableBytes,
		BlockCacheBytes: n.cfg.BlockCacheBytes, BootID: n.cfg.BootID, Logger: n.cfg.Logger, OnFault: n.fault})
	if err != nil {
		return fmt.Errorf("the store can't be opened: %w", err)
	}
	n.log, err = wal.Open(wal.Options{Dir: filepath.Join(n.cfg.DataDir, "log"), SegmentBytes: n.cfg.LogSegmentBytes,
		Logger: n.cfg.Logger, OnFault: n.fault})
	if err != nil {
		return fmt.Errorf("the log can't be opened: %w", err)
	}
	n.connect()
	return n.openReplicas()
}

// openGroups makes what opens groups: Raft's, unless a simulation has its own.
func (n *Node) openGroups() partition.Groups {
	if n.cfg.Groups != nil {
		return n.cfg.Groups(n.identity.Node())
	}
	return partition.Raft(raftgroup.NewHost(raftgroup.HostConfig{NodeID: n.identity.Node(), Network: n.hub.Raft(),
		Logs: func(id uint32) raftgroup.LogStore { return n.log.Group(id) }, Logger: n.cfg.Logger, Timing: n.cfg.Timing,
		SnapshotBytesPerSec: n.cfg.Limits.CopyBytesPerSec,
		OnFault:             func(id uint32, err error) { n.fault(fmt.Errorf("partition %d: %w", id, err)) }}))
}

// connect makes what talks to other nodes, and what stands on that. Calls come in from here on; to groups that are not open yet
// they are refused.
func (n *Node) connect() {
	n.hub = rpc.New(n.cfg.Network, n.identity.Node())
	n.groups = n.openGroups()
	table := router.NewTable(n.identity.Node(), n.Replica, n.cfg.Clock.Mono)
	n.tso = tso.New(n.ctx, tso.Config{
		NodeID: n.identity.Node(), BoundAhead: n.cfg.ClockBound, MaxJump: n.cfg.ClockJumpMax, KeepLeaders: n.cfg.KeepLeaders, StateKey: meta.StateKey,
	}, tso.Deps{
		Clock: n.cfg.Clock, Logger: n.cfg.Logger, Endpoint: n.hub, Store: n.store, Routes: table, Replica: n.Replica, OnFatal: n.fault,
		RevokeAt: func(ctx context.Context, node string, id uint32) bool { return len(n.whoIs(ctx, node, id)) > 0 },
		TransferMeta: func(ctx context.Context, to string) error {
			return n.order(ctx, n.identity.Node(), transferOrder{fsm.Meta, to})
		},
		Incarnation: func(node string) (uint64, bool) {
			seen, ok := n.sights.get(node)
			if !ok {
				return 0, false
			}
			return seen.sight.version().life, true
		},
	})
	n.router = router.New(n.ctx,
		router.Config{Timeout: n.cfg.RequestTimeout, MaxStaleness: n.cfg.ReplicaStaleness},
		router.Deps{Endpoint: n.hub, Timestamps: n.tso, Table: table, MergedInto: n.absorber, CheckDisk: n.disk.Check})
	n.ReplicaReader = n.router.ReplicaReader()
	n.lockWaits = lockwait.New(n.ctx, n.identity.Node(),
		lockwait.Deps{Router: n.router, Endpoint: n.hub, Replica: n.Replica, Mono: n.cfg.Clock.Mono, CheckDisk: n.disk.Check})
	n.documents = meta.New(meta.Deps{Router: n.router, Store: n.store, Replica: func() *partition.Replica { return n.Replica(fsm.Meta) }})
	n.gc = gc.New(gc.Config{
		Retention: n.cfg.HistoryRetention, CollectRate: n.cfg.HistoryCollectRate, HoldsMax: n.cfg.HistoryHoldsMax,
		RecordRetention: n.cfg.RecordsKept, CheckpointInterval: n.cfg.CheckpointInterval,
		RequestTimeout: n.cfg.RequestTimeout, TimestampJump: n.cfg.ClockBound,
	}, gc.Deps{
		Store: n.store, Log: n.log, Disk: n.disk, Router: n.router, Meta: n.Meta(), Replica: n.Replica, Replicas: n.Replicas,
		Joined: n.tends, OnFatal: n.fault, Logger: n.cfg.Logger,
	})
	n.watch = watch.New(watch.Config{NodeID: n.identity.Node(), HistoryRetention: n.cfg.HistoryRetention},
		watch.Deps{Router: n.router, Endpoint: n.hub, Others: n.Others})
	n.invalidation = invalidation.New(n.identity.Node(),
		invalidation.Deps{Endpoint: n.hub, Mono: n.cfg.Clock.Mono, Others: n.Others, Replicas: n.Replicas})
	n.hub.Handle(rpc.Join, n.handleJoin)
	n.hub.Handle(rpc.NodeStatus, n.handleLook)
	n.hub.Handle(rpc.ConfigApplied, n.handleTended)
	n.hub.Handle(rpc.GroupMembers, n.handleWhoIs)
	n.hub.Handle(rpc.TransferLeader, n.handleTransfer)
	n.hub.Handle(rpc.Leaders, n.handleLeaders)
	n.hub.Handle(rpc.AwaitReplica, n.handleBorn)
	n.hub.Handle(rpc.Checkpoint, n.handlePrepare)
	n.hub.Handle(rpc.MergeStep, n.handleMerge)
	for kind, handler := range n.cfg.Calls {
		n.hub.Handle(kind, handler)
	}
	n.hub.Serve()
}

// Hub is how to call other nodes.
func (n *Node) Hub() *rpc.Endpoint { return n.hub }

// Others are the ids of the cluster's other nodes. It does not wait.
func (n *Node) Others() []string {
	return slices.DeleteFunc(n.router.State().Members(), func(id string) bool { return id == n.identity.Node() })
}

// openReplicas opens what stands in the store, and first of all makes the meta group's replica in a new one.
func (n *Node) openReplicas() error {
	ids, err := fsm.List(n.store)
	if err != nil {
		return err
	}
	if len(ids) == 0 || ids[0] != fsm.Meta {
		if err := fsm.Create(n.store, fsm.Meta, op.Position{}, op.Position{}); err != nil {
			return err
		}
		ids = append([]uint32{fsm.Meta}, ids...)
	}
	if err := n.adopt(); err != nil {
		return err
	}
	if err := n.clearGraves(); err != nil {
		return err
	}
	unknown, err := n.joinsUnknown()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if id == fsm.Meta && unknown {
			continue // joined opens it
		}
		// Another one may end it meanwhile, as it finishes to install a snapshot or goes on in its log.
		if _, err := n.openStored(id); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) openReplica(id uint32) error {
	cfg := partition.Config{ID: id, Node: n.identity.Node(), Groups: n.groups, Store: n.store, Clock: n.cfg.Clock, Stamper: n.router,
		Bootstrap: n.founders(id),
		Dir:       n.groupDir(id), Logger: n.cfg.Logger, Waiters: n.waiters, Host: replicaHost{n}, Observer: replicaHost{n},
		Limits: partition.Limits{QueueOps: n.cfg.QueueOpsMax, QueueBytes: n.cfg.QueueBytesMax, EntryOps: entryOps, EntryBytes: entryBytes,
			LockWaiters: n.cfg.LockWaitersMax, RecentBytes: n.cfg.ChangesRecentBytes}}
	if id == fsm.Meta {
		cfg.Stamper = nil
	}
	peers, born, err := n.birthOf(id)
	if born {
		cfg.Bootstrap, cfg.BornAt = peers, fsm.BirthIndex
	}
	if err := errors.Join(err, os.MkdirAll(cfg.Dir, 0o700)); err != nil {
		return err
	}
	r, err := partition.Open(cfg)
	if err != nil {
		return err
	}
	n.replicas.add(r)
	return nil
}

// changed is told what became of names in partitions that this node leads.
func (n *Node) changed(changes []mvcc.Change) {
	n.watch.Observe(changes)
	n.invalidation.Observe(changes)
	if n.cfg.OnChanges != nil {
		n.cfg.OnChanges(changes)
	}
}

// founders are the first members of a group, if this node is one of them: only they may make it. A node that is to join a cluster
// makes no meta group.
func (n *Node) founders(id uint32) (peers []raftgroup.Peer) {
	born := []string{n.identity.Node()}
	switch at := n.router.Routes().ByID[id]; {
	case id == fsm.Meta && (len(n.cfg.Join) > 0 || !n.identity.mayFound()):
		return nil
	case id != fsm.Meta && at == nil:
		return nil
	case id != fsm.Meta:
		born = at.Born
	}
	if !slices.Contains(born, n.identity.Node()) || n.buried(id) {
		return nil
	}
	for _, node := range born {
		peers = append(peers, raftgroup.Peer{ID: node, Addr: node, Voter: true})
	}
	return peers
}

// Close stops the node: what is on its way ends, everything that was started is waited for, and the store is made durable.
func (n *Node) Close() error {
	n.cancel()
	n.running.Wait()
	if n.watch != nil {
		n.watch.Close()
		n.invalidation.Close()
	}
	if n.hub != nil {
		n.hub.Close()
	}
	var errs []error
	for _, r := range n.replicas.takeAll() {
		errs = append(errs, r.Close())
	}
	if n.router != nil {
		n.lockWaits.Close()
		n.router.Close()
		n.tso.Close()
	}
	if n.groups != nil {
		errs = append(errs, n.groups.Close())
	}
	if n.log != nil {
		errs = append(errs, n.log.Close())
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	return errors.Join(errs...)
}

// fault tells once that the node can't go on.
func (n *Node) fault(err error) {
	n.faulted.Do(func() {
		n.setReady(err)
		n.cfg.OnFault(err)
	})
}

// GC returns the node's garbage collector.
func (n *Node) GC() *gc.Collector { return n.gc }

// Watch returns the service that reads and waits for the change feed.
func (n *Node) Watch() *watch.Service { return n.watch }

// Invalidation returns the service that reports changed keys for client-side caching.
func (n *Node) Invalidation() *invalidation.Service { return n.invalidation }

// LockWaits returns the service that runs blocking LOCK requests.
func (n *Node) LockWaits() *lockwait.Service { return n.lockWaits }

// TSO returns this node's part of the timestamp oracle.
func (n *Node) TSO() *tso.Service { return n.tso }

// leadsMeta reports whether this node believes that it leads the meta group.
func (n *Node) leadsMeta() bool {
	r := n.Replica(fsm.Meta)
	return r != nil && r.Leads()
}

// Meta returns the store of the cluster's metadata.
func (n *Node) Meta() *meta.Store { return n.documents }

// Router takes operations to their partitions.
func (n *Node) Router() *router.Router { return n.router }

// Replica is this node's replica of a partition; nil when it has none.
func (n *Node) Replica(id uint32) *partition.Replica {
	return n.replicas.get(id)
}

// Replicas are all replicas of this node.
func (n *Node) Replicas() []*partition.Replica { return slices.Collect(maps.Values(n.replicas.all())) }
