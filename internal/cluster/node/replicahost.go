package node

import (
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// replicaHost implements partition.Host and partition.Observer on the node's subsystems.
type replicaHost struct {
	n        *Node
	waiters  *locktable.WaiterQuota  // shared by all replicas
	prefetch partition.PrefetchSlots // shared by all replicas
	reads    *partition.ReadSlots    // shared by all replicas
}

// config returns the configuration of a replica.
func (h replicaHost) config(id uint32) partition.Config {
	n := h.n
	cfg := partition.Config{
		ID: id, Node: n.cfg.Identity.Node(), Groups: n.groups, Store: n.store, Clock: n.cfg.Clock, Logger: n.cfg.Logger,
		Version: n.router.Version(), Pace: n.router.Pace(), Metrics: &n.metrics, Host: h, Observer: h,
		Limits: n.cfg.Partition, WritersWait: n.router.WritersWait,
	}
	cfg.Limits.Waiters = h.waiters
	if id != fsm.Meta { // The TSO depends on the meta group, so its entries have no timestamps.
		cfg.Timestamps, cfg.Rounds = n.router, n.rounds
		cfg.Limits.Caches, cfg.Limits.Prefetch = n.caches, h.prefetch
		// Reads of metadata must not queue behind those of clients.
		cfg.Limits.Reads, cfg.Limits.Gate, cfg.Limits.GateWait = h.reads, n.cfg.Gate, n.router.GateWait()
	}
	return cfg
}

func (h replicaHost) LocalTimestamps(epoch partition.LeaderEpoch, n int) (op.Timestamp, bool) {
	return h.n.tso.NextLocal(epoch, n)
}

func (h replicaHost) OracleIsNear() bool { return h.n.tso.Near() }

func (h replicaHost) AdmitSnapshot(id uint32, s *fsm.State) error {
	return h.n.replicas.AdmitSnapshot(id, s)
}
func (h replicaHost) PrepareSnapshot(s *fsm.State) error { return h.n.replicas.DestroySubsumedBy(s) }
func (h replicaHost) CheckDiskSpace() error              { return h.n.disk.Check() }
func (h replicaHost) Fatal(err error)                    { h.n.fatal(err) }

func (h replicaHost) LeadershipGained(id uint32, term uint64) {
	if id == fsm.Meta {
		h.n.tso.OnLeader(term)
	}
}

func (h replicaHost) LeadershipLost(id uint32) {
	if id == fsm.Meta {
		h.n.tso.OnFollower()
	}
	h.n.waits.Keys().PartitionChanged(id)
}

func (h replicaHost) Serving(id uint32) {
	if id == fsm.Meta {
		h.n.upgrade.BecameMetaLeader()
	}
	h.n.router.LeaderChanged(id)
	h.n.watch.WakeAll()
	h.n.waits.Keys().PartitionChanged(id)
	h.n.invalidation.BecameLeader()
	h.n.status.RequestPoll()
}

func (h replicaHost) Flushed() { h.n.invalidation.InvalidateAll() }

func (h replicaHost) Proposed(ops []op.Op, last op.Timestamp) { h.n.waits.Keys().Proposed(ops, last) }

func (h replicaHost) KeysChanged(changes []mvcc.Change) {
	h.n.watch.Observe(changes)
	h.n.waits.Keys().Observe(changes)
	h.n.invalidation.Observe(changes)
	if h.n.cfg.OnChanges != nil {
		h.n.cfg.OnChanges(changes)
	}
}

func (h replicaHost) LeaseDue(id op.LeaseID, task locktable.LeaseTask) {
	if h.n.cfg.OnLease != nil {
		h.n.cfg.OnLease(id, task)
	}
}

func (h replicaHost) RangeChanged(id uint32, c fsm.RangeChange) {
	h.n.replicas.RangeChanged(id, c)
	h.n.waits.Keys().PartitionChanged(id)
}

func (h replicaHost) MetaChanged() { h.n.meta.Notify() }
func (h replicaHost) ChecksumRequested(id uint32, snap *fsm.ChecksumSnapshot) {
	h.n.checker.Observe(id, snap)
}
func (h replicaHost) SnapshotApplied(id uint32)         { h.n.replicas.SnapshotApplied(id) }
func (h replicaHost) SnapshotSent(id uint32, to string) { h.n.status.Invalidate(to, id) }
