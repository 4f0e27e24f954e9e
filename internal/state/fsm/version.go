package fsm

import (
	"kahuna/internal/op"
)

// The leader marks each entry with a cluster version, and the partition's record keeps the highest
// mark that it has applied. The rules follow that stored version, so they depend on the log alone,
// and a leader whose view of the cluster is stale cannot bring back the old rules.
//
// The mark of an entry from another term has no effect. Neither has a mark while the partition is
// frozen, because its neighbour may subsume each replica at a different log index.

// Version returns the version whose rules the partition applies. It rises just before the first
// batch of the new version reaches the store, so a read that sees such data also sees the version.
func (m *Machine) Version() op.ClusterVersion { return op.ClusterVersion(m.version.Load()) }

func (m *Machine) raiseVersion(v op.ClusterVersion) {
	if v > m.Version() {
		m.version.Store(uint32(v))
	}
}

// upgrade raises the version of partition s to v. s is the applier's own record, or that of a
// neighbour that it is about to subsume. ts is the entry's timestamp, or 0 in the meta group.
func (a *applier) upgrade(b *entryBatch, s *State, v op.ClusterVersion, ts op.Timestamp) error {
	from := s.Version
	s.Version = max(from, v)
	if from < op.V2 && v >= op.V2 {
		return a.upgradeToV2(b, s, ts)
	}
	// Release 1.1.0 may have counted legacy names, which scans omit. The leader counts again.
	if from == op.V2 && v >= op.V3 && s.Live[op.SpaceKey] > 0 {
		s.Uncounted = true
	}
	return nil
}

// upgradeToV2 runs once for each range, before the first operation under the rules of version 2. It
// must be deterministic, and its writes must fit into one entry.
func (a *applier) upgradeToV2(_ *entryBatch, s *State, ts op.Timestamp) error {
	s.Last = max(s.Last, ts)
	if a.id != Meta {
		s.Leases = LeaseClock{term: a.entry.Term, tenure: unknownTenure}
		s.Leases.start(ts)
	}
	return nil
}

// obeyMark upgrades the partition to the mark of the entry that is being applied.
func (a *applier) obeyMark(b *entryBatch, ts op.Timestamp) error {
	if a.mark <= a.next.Version || !a.next.serves() {
		return nil
	}
	if err := a.upgrade(b, &a.next, a.mark, ts); err != nil {
		return err
	}
	a.work.SetVersion(a.next.Version)
	return nil
}
