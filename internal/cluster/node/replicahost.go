package node

import (
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// replicaHost implements partition.Host and partition.Observer on the node's subsystems.
type replicaHost struct{ n *Node }

func (h replicaHost) LocalTimestamps(epoch partition.Tenure, n int) (op.Timestamp, bool) {
	return h.n.tso.NextLocal(epoch, n)
}

func (h replicaHost) AdmitSnapshot(id uint32, s *fsm.State) error { return h.n.admitState(id, s) }
func (h replicaHost) PrepareSnapshot(s *fsm.State) error          { return h.n.restoring(s) }
func (h replicaHost) CheckDiskSpace() error                       { return h.n.disk.Check() }
func (h replicaHost) Reroute(ops []op.Op)                         { h.n.router.DoAsync(ops) }
func (h replicaHost) Fatal(err error)                             { h.n.fault(err) }

func (h replicaHost) LeadershipGained(id uint32, term uint64) {
	if id == fsm.Meta {
		h.n.tso.OnLeader(term)
	}
}

func (h replicaHost) LeadershipLost(id uint32) {
	if id == fsm.Meta {
		h.n.tso.OnFollower()
	}
}

func (h replicaHost) Serving(uint32)                    { h.n.serves() }
func (h replicaHost) KeysChanged(changes []mvcc.Change) { h.n.changed(changes) }
func (h replicaHost) MetaChanged()                      { h.n.documents.Notify() }
func (h replicaHost) RangeChanged(id uint32, c fsm.RangeChange) {
	h.n.births.put(id, c.Born, c.Absorbed)
}
func (h replicaHost) SnapshotApplied(id uint32)         { h.n.claims.release(id) }
func (h replicaHost) SnapshotSent(id uint32, to string) { h.n.lookAgain(to, id) }
