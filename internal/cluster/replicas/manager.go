// Package replicas creates, opens and destroys the replicas of a node.
//
// A replica is created when the cluster state assigns its partition to the node, or when a local
// parent applies a split. It is destroyed when its group has dropped the node, or when a merge has
// subsumed it. The package keeps two invariants:
//
//  1. No two local replicas hold the same key.
//  2. A destroyed replica leaves a durable tombstone before its log is removed, so the node never
//     bootstraps that group again.
package replicas

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// Config configures a Manager and connects it to the rest of the node.
type Config struct {
	NodeID  string
	DataDir string
	Logger  zerolog.Logger

	// Set receives the open replicas. It is separate from the Manager, because most of the other
	// dependencies look up replicas in it.
	Set        *Set
	Endpoint   *rpc.Endpoint
	Router     *router.Router
	Store      *storage.Store
	Log        *wal.Log
	Membership interface {
		SyncState() error
		AwaitsCluster() (bool, error)
		MayBootstrap() bool
	}
	// StateChanged returns a channel that is closed when the cluster state may have changed.
	StateChanged func() <-chan struct{}
	// Configure returns the configuration of a replica. The Manager adds its directory and
	// bootstrap peers.
	Configure func(id uint32) partition.Config
	// RevokeFastPath ends the co-located TSO fast path on this node.
	RevokeFastPath func()
	// OnSplit and OnMerge are called after a partition that this node leads has split or merged.
	OnSplit, OnMerge func()
	// OnCleared is called with the number of bytes that a destroyed replica has freed.
	OnCleared func(bytes int64)
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
}

// Manager creates, opens and destroys the replicas of a node.
type Manager struct {
	cfg          Config
	locks        partitionLocks
	events       rangeEvents
	reservations reservations
	campaigns    sync.WaitGroup
}

// New returns a Manager and registers its RPC handlers.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg}
	m.events.ready = make(chan struct{}, 1)
	awaitReplicaRPC.Handle(cfg.Endpoint, m.handleAwaitReplica)
	groupMembersRPC.Handle(cfg.Endpoint, m.handleGroupMembers)
	return m
}

// Run keeps the replicas in line with the cluster state, and with local splits and merges, until
// ctx is done.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { m.followState(ctx) })
	m.handleRangeEvents(ctx)
	wg.Wait()
	m.campaigns.Wait()
}

// Close closes all replicas. Run must have returned.
func (m *Manager) Close() error {
	var errs []error
	all := m.cfg.Set.All()
	m.cfg.Set.change(func(by map[uint32]*partition.Replica) { clear(by) })
	for _, r := range all {
		errs = append(errs, r.Close())
	}
	return errors.Join(errs...)
}

// OpenAll opens the replicas in the store. In a new store it first creates the meta replica.
func (m *Manager) OpenAll() error {
	ids, err := fsm.List(m.cfg.Store)
	if err != nil {
		return err
	}
	if len(ids) == 0 || ids[0] != fsm.Meta {
		if err := fsm.Create(m.cfg.Store, fsm.Meta, op.Position{}, op.Position{}); err != nil {
			return err
		}
		ids = append([]uint32{fsm.Meta}, ids...)
	}
	if err := m.cfg.Membership.SyncState(); err != nil {
		return err
	}
	if err := m.clearTombstones(); err != nil {
		return err
	}
	unknown, err := m.cfg.Membership.AwaitsCluster()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if id == fsm.Meta && unknown {
			continue // It is opened when the cluster has admitted this node.
		}
		// A replica opened earlier may subsume this one at any time, by a snapshot or a log entry.
		if _, err := m.openStored(id); err != nil {
			return err
		}
	}
	return nil
}

// Open opens a replica that has a record in the store.
func (m *Manager) Open(id uint32) error {
	cfg := m.cfg.Configure(id)
	cfg.Dir, cfg.Bootstrap = m.groupDir(id), m.bootstrapPeers(id)
	peers, isChild, err := m.splitPeers(id)
	if isChild {
		cfg.Bootstrap, cfg.InitialIndex = peers, fsm.ChildIndex
	}
	if err := errors.Join(err, fsync.MkdirAll(cfg.Dir)); err != nil {
		return err
	}
	r, err := partition.Open(cfg)
	if err != nil {
		return err
	}
	m.cfg.Set.add(r)
	return nil
}

// bootstrapPeers returns the initial members of a group if this node may bootstrap it, and
// otherwise nil. The node must be one of them and must never have destroyed a replica of the group.
func (m *Manager) bootstrapPeers(id uint32) (peers []raftgroup.Peer) {
	ids := []string{m.cfg.NodeID}
	switch at := m.cfg.Router.Routes().ByID[id]; {
	case id == fsm.Meta && !m.cfg.Membership.MayBootstrap():
		return nil
	case id != fsm.Meta && at == nil:
		return nil
	case id != fsm.Meta:
		ids = at.BootstrapPeers
	}
	_, destroyed, err := m.tombstone(id)
	if err != nil || destroyed || !slices.Contains(ids, m.cfg.NodeID) {
		return nil
	}
	for _, node := range ids {
		peers = append(peers, raftgroup.Peer{ID: node, Addr: node, Voter: true})
	}
	return peers
}

// openStored opens a replica from its record in the store. It returns false if the record is gone,
// because the replica was destroyed or its left neighbor has just applied a merge.
func (m *Manager) openStored(id uint32) (opened bool, err error) {
	if found, err := m.stored(id); err != nil || !found {
		return false, err
	}
	if err = m.Open(id); err == nil {
		return true, nil
	}
	if found, gone := m.stored(id); gone == nil && !found {
		err = nil
	}
	return false, err
}

// stored reports whether the store has a record of the partition.
func (m *Manager) stored(id uint32) (bool, error) {
	snap := m.cfg.Store.Snapshot()
	defer snap.Close()
	_, found, err := fsm.LoadState(snap, id)
	return found, err
}

// syncInterval is how often the manager retries work that was blocked, if no change wakes it.
const syncInterval = 500 * time.Millisecond

// followState keeps the local replicas in line with the cluster state.
func (m *Manager) followState(ctx context.Context) {
	tick := time.Tick(syncInterval)
	for {
		changed := m.cfg.StateChanged()
		if err := m.sync(ctx); err != nil {
			m.cfg.OnFatal(err)
			return
		}
		select {
		case <-changed:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// sync loads the cluster state, creates the replicas that it assigns to this node, and destroys
// those that it no longer assigns.
func (m *Manager) sync(ctx context.Context) error {
	if err := m.cfg.Membership.SyncState(); err != nil {
		return err
	}
	routes := m.cfg.Router.Routes()
	for _, r := range routes.State.Ranges {
		if m.cfg.Set.Get(r.ID) != nil || !slices.Contains(r.Replicas, m.cfg.NodeID) {
			continue
		}
		if err := m.create(&r); err != nil {
			return err
		}
	}
	return m.collect(ctx, routes)
}

// create creates and opens a replica. If another local replica still holds part of the range, it
// does nothing and the next sync retries. The record may exist already, from an interrupted attempt
// or from a split.
func (m *Manager) create(r *placement.Range) error {
	if !m.locks.tryLock(r.ID) {
		return nil
	}
	defer m.locks.unlock(r.ID)
	if m.cfg.Set.Get(r.ID) != nil || !m.reservations.take(r.ID, r.From, r.To) {
		return nil
	}
	createRecord := fsm.Create
	if r.Epoch > 1 {
		createRecord = fsm.CreateEmpty // The log covers an earlier range, so wait for a snapshot.
	}
	err := createRecord(m.cfg.Store, r.ID, r.From, r.To)
	m.reservations.release(r.ID)
	switch {
	case errors.Is(err, fsm.ErrRangeReserved), errors.Is(err, fsm.ErrClearing):
		return nil
	case err != nil && !errors.Is(err, fsm.ErrExists):
		return err
	}
	return m.Open(r.ID)
}

// partitionLocks ensures that one goroutine at a time opens or destroys a partition's replica.
type partitionLocks struct{ held sync.Map }

func (l *partitionLocks) tryLock(id uint32) bool {
	_, held := l.held.LoadOrStore(id, nil)
	return !held
}

func (l *partitionLocks) lock(id uint32) {
	for !l.tryLock(id) {
		time.Sleep(time.Millisecond)
	}
}

func (l *partitionLocks) unlock(id uint32) { l.held.Delete(id) }
