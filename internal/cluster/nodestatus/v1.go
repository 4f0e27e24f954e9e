package nodestatus

import (
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// keepsUpV1 reports whether a member follows a busy leader that may run the version 1 build. Such a
// leader compares only entry counts, so under load it reports healthy members as behind, and a
// rolling upgrade would wait for them indefinitely. The member counts as caught up if it has applied
// what the leader had applied one report earlier.
func (m *Monitor) keepsUpV1(s *placement.State, node string, leader *timedReport) bool {
	if s.Version != op.V1 || leader.earlier == 0 || m.cfg.Clock.Mono()-leader.received > liveFor {
		return false // The leader runs this build, or the group is idle.
	}
	if node != m.cfg.NodeID {
		r := m.cache.of(node).replica(leader.Range)
		return r != nil && !r.Empty && r.Applied >= leader.earlier
	}
	r := m.deps.Replicas.Get(leader.Range)
	return r != nil && r.Machine().Initialized() && r.Group().Status().Applied >= leader.earlier
}
