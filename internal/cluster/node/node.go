// Package node opens, connects and closes the subsystems of one cluster member. It is the only
// package that imports all of them. A subsystem that needs one above it gets a function or an
// interface from here.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/controller"
	"kahuna/internal/cluster/feed/invalidation"
	"kahuna/internal/cluster/feed/watch"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/logdir"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/replicas"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/cluster/status/keyspace"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup/wal"
)

// Node is one member of a cluster.
type Node struct {
	cfg      Config
	store    *storage.Store
	log      *wal.Log
	stamper  *logdir.Stamper // nil until the replicas are open
	disk     *gc.Disk
	caches   *fsm.Caches
	endpoint *rpc.Endpoint
	groups   partition.Groups
	rounds   *partition.Rounds
	set      replicas.Set
	metrics  partition.Metrics

	tso          *tso.Service
	router       *router.Router
	shipper      *ship.Shipper
	meta         *meta.Store
	status       *nodestatus.Monitor
	membership   *membership.Manager
	waits        *wait.Service
	invalidation *invalidation.Service
	watch        *watch.Service
	gc           *gc.Collector
	keyspace     *keyspace.Counter
	replicas     *replicas.Manager
	controller   *controller.Controller
	upgrade      *upgrade.Service
	checker      *consistency.Checker
	operator     *operator.Service

	failed  atomic.Pointer[error] // the first fatal error
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Open opens the node in a data directory, which it creates if necessary. The caller must have
// exclusive use of the directory. Open returns when the local replicas are open, unless the cluster
// is below op.Oldest. The node can serve once Ready returns nil.
func Open(cfg Config) (*Node, error) {
	n := &Node{cfg: cfg, caches: cfg.newCaches()}
	if err := n.openStorage(); err != nil {
		return nil, errors.Join(err, n.closeStorage())
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.buildRouting(ctx)
	n.buildMembership()
	n.buildServices(ctx)
	n.buildPlacement()
	if cfg.Register != nil {
		cfg.Register(n.peers())
	}
	if err := n.tso.Load(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	mustWait, err := n.upgrade.Load()
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.endpoint.Serve() // Messages for groups that are not open yet are refused.
	if mustWait {
		n.running.Go(func() { n.startAfterUpgrade(ctx) })
		return n, nil
	}
	if err := n.start(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// startAfterUpgrade starts a node of a cluster below op.Oldest once all members run this build.
func (n *Node) startAfterUpgrade(ctx context.Context) {
	err := n.upgrade.AwaitMembers(ctx)
	if err == nil {
		err = n.start(ctx)
	}
	if err != nil && ctx.Err() == nil {
		n.fatal(err)
	}
}

// start opens the replicas and starts the background work.
func (n *Node) start(ctx context.Context) error {
	if err := n.replicas.OpenAll(); err != nil {
		return err
	}
	n.startStamps(ctx)
	for _, run := range []func(context.Context){n.replicas.Run, n.membership.Run, n.status.Run, n.controller.Run,
		n.checker.Run, n.gc.Run, n.upgrade.Run, n.keyspace.Run, n.tso.Run, n.monitorLinks, n.router.RefreshSince} {
		n.running.Go(func() { run(ctx) })
	}
	return nil
}

func (n *Node) monitorLinks(ctx context.Context) { n.endpoint.MonitorLinks(ctx, n.cfg.Logger) }

func (n *Node) openStorage() (err error) {
	cfg := &n.cfg
	if err := logdir.Prepare(cfg.DataDir); err != nil {
		return err
	}
	if cfg.Identity == nil {
		if cfg.Identity, err = membership.OpenIdentity(cfg.DataDir, cfg.RandomID); err != nil {
			return err
		}
	}
	logDir := logdir.Path(cfg.DataDir)
	if err := wal.CheckFormat(logDir); err != nil {
		return fmt.Errorf("cannot open the log: %w", err)
	}
	store := cfg.Store
	store.Dir, store.BootID, store.KeepTableBuffers = filepath.Join(cfg.DataDir, "store"), cfg.BootID, cfg.keepsTableBuffers()
	store.DiskFree, store.Logger, store.OnFatal = cfg.DiskFree, cfg.Logger, n.fatal
	store.Tombstone, store.InCollection, store.Version = mvcc.Tombstone, mvcc.InCollection, cfg.Identity.Pinned
	store.LiveIndexBytesMax = cmp.Or(store.LiveIndexBytesMax, cfg.share(32))
	n.store, err = storage.Open(store)
	if err != nil {
		return fmt.Errorf("cannot open the store: %w", err)
	}
	n.disk = gc.NewDisk(gc.DiskConfig{
		Measure: cfg.DiskFree, MeasureLog: cfg.LogDiskFree, Headroom: n.store.Headroom, Reserve: cfg.DiskReserveBytes,
		SegmentBytes: cfg.Log.SegmentBytes, Logger: cfg.Logger,
	})
	log := cfg.Log
	log.Dir, log.CacheBytes = logDir, cfg.share(48)
	log.CheckSpace, log.Logger, log.OnFault = n.disk.CheckSegment, cfg.Logger, n.fatal
	n.log, err = wal.Open(log)
	if err != nil {
		return fmt.Errorf("cannot open the log: %w", err)
	}
	return upgrade.CheckNames(n.store, n.log, cfg.Identity.Pinned(), cfg.Logger)
}

// Close stops the node. It ends the requests in flight, waits for all goroutines, and checkpoints
// the store.
func (n *Node) Close() error {
	n.cancel()
	n.store.StopWaiting()
	n.running.Wait()
	n.watch.Close()
	n.invalidation.Close()
	n.endpoint.Close()
	err := n.replicas.Close()
	n.rounds.Close()
	n.checker.Close()
	n.waits.Close()
	n.router.Close()
	n.tso.Close()
	err = errors.Join(err, n.groups.Close(), n.closeStorage())
	if n.stamper != nil && n.failed.Load() == nil {
		n.stamper.Stamp()
	}
	return err
}

// startStamps stamps the log, which the replicas must have accepted. A stamp on a log that they refuse would make the right
// log look outdated.
func (n *Node) startStamps(ctx context.Context) {
	n.stamper = logdir.NewStamper(n.cfg.DataDir, n.cfg.Identity.Node(), n.cfg.Logger)
	n.stamper.Stamp()
	if n.cfg.LogDiskFree != nil { // Only a volume of its own can fail and return from a snapshot without the store.
		n.running.Go(func() { n.stamper.Run(ctx, n.cfg.GC.CheckpointInterval) })
	}
}

func (n *Node) closeStorage() (err error) {
	if n.log != nil {
		err = n.log.Close()
	}
	if n.store != nil {
		err = errors.Join(err, n.store.Close())
	}
	return err
}

// fatal records an error after which the node must stop, and reports the first one to the owner.
func (n *Node) fatal(err error) {
	if errors.Is(err, storage.ErrNoSpace) {
		return // Close has ended a wait for disk space.
	}
	if n.failed.CompareAndSwap(nil, &err) && n.cfg.OnFatal != nil {
		n.cfg.OnFatal(err)
	}
}

// Ready returns nil if the node can serve, and otherwise the reason. It does not block.
func (n *Node) Ready() error {
	if err := n.failed.Load(); err != nil {
		return *err
	}
	if err := n.Upgrading(); err != nil {
		return err
	}
	return n.membership.Ready()
}

// Upgrading returns why the node cannot serve before its cluster has reached op.Oldest, or nil.
func (n *Node) Upgrading() error { return n.upgrade.Pending() }

// Replica returns this node's replica of a partition, or nil.
func (n *Node) Replica(id uint32) *partition.Replica { return n.set.Get(id) }

// Replicas returns all replicas of this node.
func (n *Node) Replicas() []*partition.Replica { return n.set.All() }

// Identity returns the IDs of this node and of its cluster.
func (n *Node) Identity() *membership.Identity { return n.cfg.Identity }

// MissingLogFile returns wal.Stats.MissingFile.
func (n *Node) MissingLogFile() string { return n.log.Stats().MissingFile }

// Store returns the store that all replicas of this node share.
func (n *Node) Store() *storage.Store { return n.store }

// Endpoint returns the endpoint for RPCs to other nodes.
func (n *Node) Endpoint() *rpc.Endpoint { return n.endpoint }

// TSO returns this node's part of the timestamp oracle.
func (n *Node) TSO() *tso.Service { return n.tso }

// Router returns the router, which runs operations at the leaders of their partitions.
func (n *Node) Router() *router.Router { return n.router }

// Shipper returns the shipper, which runs whole transactions at the leaders of their partitions.
func (n *Node) Shipper() *ship.Shipper { return n.shipper }

// Meta returns the store of the cluster's metadata.
func (n *Node) Meta() *meta.Store { return n.meta }

// Membership returns the manager of this node's membership.
func (n *Node) Membership() *membership.Manager { return n.membership }

// Status returns the monitor that holds the status reports of all nodes.
func (n *Node) Status() *nodestatus.Monitor { return n.status }

// Waits returns the service that runs blocking commands.
func (n *Node) Waits() *wait.Service { return n.waits }

// Invalidation returns the service that reports changed keys for client-side caching.
func (n *Node) Invalidation() *invalidation.Service { return n.invalidation }

// Watch returns the service that reads and waits for the change feed.
func (n *Node) Watch() *watch.Service { return n.watch }

// GC returns the garbage collector.
func (n *Node) GC() *gc.Collector { return n.gc }

// ReplicaManager returns the manager of this node's replicas.
func (n *Node) ReplicaManager() *replicas.Manager { return n.replicas }

// Controller returns the placement controller.
func (n *Node) Controller() *controller.Controller { return n.controller }

// Operator returns the service for NODE, PARTITION and CLUSTER requests.
func (n *Node) Operator() *operator.Service { return n.operator }

// Keyspace returns the counter of the cluster's keys.
func (n *Node) Keyspace() *keyspace.Counter { return n.keyspace }
