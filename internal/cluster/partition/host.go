package partition

import (
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Host is what a replica needs from its node. Any goroutine may call its methods.
type Host interface {
	// LocalTimestamps allocates n timestamps for a log entry or a read through the co-located TSO fast
	// path. If ok is false, the replica uses its TimestampSource.
	LocalTimestamps(epoch LeaderEpoch, n int) (first op.Timestamp, ok bool)
	// OracleIsNear reports whether timestamps need no round trip over a slow link.
	OracleIsNear() bool
	// AdmitSnapshot returns an error if a received snapshot of the given state cannot be applied
	// now.
	AdmitSnapshot(id uint32, s *fsm.State) error
	// PrepareSnapshot is called before an admitted snapshot is applied, possibly after a restart.
	// It removes everything else that the node stores in the snapshot's range. An error is fatal.
	PrepareSnapshot(s *fsm.State) error
	// CheckDiskSpace returns an error if the disk is too full for more data.
	CheckDiskSpace() error
	// Fatal reports that the stored partition is unreadable, so the replica cannot serve as leader.
	// It must not block.
	Fatal(err error)
}

// Observer receives the events of a replica. id is the partition. Except for LeadershipGained and
// LeadershipLost, the methods must not block.
type Observer interface {
	// LeadershipGained is called when the replica has become leader, before it accepts requests.
	LeadershipGained(id uint32, term uint64)
	// Serving is called when the leader starts to accept requests. KeysChanged reports everything
	// that is applied from then on. The previous leader may not have reported all earlier changes.
	Serving(id uint32)
	// LeadershipLost is called when the replica is no longer the leader.
	LeadershipLost(id uint32)
	// Proposed is called just before the leader passes operations to Raft, so it precedes their KeysChanged.
	// They may still fail. Their timestamps do not exceed last.
	Proposed(ops []op.Op, last op.Timestamp)
	// KeysChanged is called on the leader's apply goroutine after changes have reached the store. A
	// former leader reports the changes that it has proposed.
	KeysChanged(changes []mvcc.Change)
	// Flushed is called on every replica after a flush has hidden keys. KeysChanged reports their deletion later.
	Flushed()
	// LeaseDue is called on the leader when a lease needs work.
	LeaseDue(id op.LeaseID, task locktable.LeaseTask)
	// MetaChanged is called when the meta group's metadata entries may have changed.
	MetaChanged()
	// RangeChanged is called after a split, merge, freeze, unfreeze or snapshot.
	RangeChanged(id uint32, c fsm.RangeChange)
	// ChecksumRequested is called when the replica has applied an op.Checksum. It must close snap.
	ChecksumRequested(id uint32, snap *fsm.ChecksumSnapshot)
	// SnapshotApplied is called after the replica has applied a snapshot.
	SnapshotApplied(id uint32)
	// SnapshotSent is called after the leader has sent a snapshot to a node.
	SnapshotSent(id uint32, to string)
}

// Nop is a Host that permits everything and an Observer that ignores all events. Embed it to
// implement only some of the methods.
type Nop struct{}

func (Nop) LocalTimestamps(LeaderEpoch, int) (op.Timestamp, bool)  { return 0, false }
func (Nop) OracleIsNear() bool                                     { return true }
func (Nop) AdmitSnapshot(uint32, *fsm.State) error                 { return nil }
func (Nop) PrepareSnapshot(*fsm.State) error                       { return nil }
func (Nop) CheckDiskSpace() error                                  { return nil }
func (Nop) Fatal(error)                                            {}
func (Nop) LeadershipGained(uint32, uint64)                        {}
func (Nop) Serving(uint32)                                         {}
func (Nop) LeadershipLost(uint32)                                  {}
func (Nop) Proposed([]op.Op, op.Timestamp)                         {}
func (Nop) KeysChanged([]mvcc.Change)                              {}
func (Nop) Flushed()                                               {}
func (Nop) LeaseDue(op.LeaseID, locktable.LeaseTask)               {}
func (Nop) MetaChanged()                                           {}
func (Nop) RangeChanged(uint32, fsm.RangeChange)                   {}
func (Nop) ChecksumRequested(_ uint32, snap *fsm.ChecksumSnapshot) { snap.Close() }
func (Nop) SnapshotApplied(uint32)                                 {}
func (Nop) SnapshotSent(uint32, string)                            {}
