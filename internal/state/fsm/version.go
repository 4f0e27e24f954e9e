package fsm

import "kahuna/internal/op"

// Each entry carries a cluster version, and the partition's record keeps the highest one that it has
// applied. The rules follow that stored version, so they depend on the log alone, and a leader whose
// view of the cluster is stale cannot bring back the old rules.
//
// The version of an entry from another term has no effect. Neither has any while the partition is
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
func (a *applier) upgrade(s *State, v op.ClusterVersion, ts op.Timestamp) {
	switch {
	case s.Version < op.V2 && v >= op.V2:
		s.Last = max(s.Last, ts)
		if a.id != Meta {
			s.Leases = LeaseClock{term: a.entry.Term, served: servedUnknown}
			s.Leases.start(ts)
		}
	case s.Version == op.V2 && v >= op.V3 && s.Live[op.SpaceKey] > 0:
		// Release 1.1.0 may have counted legacy names, which scans omit. The leader counts again.
		s.Uncounted = true
	}
	s.Version = max(s.Version, v)
	a.work.SetVersion(s.Version)
}

// upgradeToEntry upgrades the partition to the version of the entry that is being applied.
func (a *applier) upgradeToEntry(ts op.Timestamp) {
	if a.entryVersion > a.next.Version && a.next.serves() {
		a.upgrade(&a.next, a.entryVersion, ts)
	}
}
