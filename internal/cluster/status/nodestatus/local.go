package nodestatus

import (
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// refreshInterval is how long the local status is cached, because many nodes may poll it.
const refreshInterval = PollInterval / 2

// localStatus is this node's status. Each change has a sequence number.
type localStatus struct {
	incarnation uint64 // unique to this run of the process

	mu       sync.Mutex
	fresh    time.Duration // time of the last refresh, on the monotonic clock; 0 before the first
	seq      uint64
	stats    nodeStats
	replicas map[uint32]*localReplica
	backlogs map[uint32]backlog // of the groups that this node leads
	windows  []placement.SplitWindow
	led      ledLoad
}

type localReplica struct {
	timedReport
	seq  uint64 // sequence number of the last change
	gone bool
}

// Refresh updates the local status if force is set or the status is older than refreshInterval.
func (m *Monitor) Refresh(force bool) {
	now := m.cfg.Clock.Mono()
	s := &m.local
	s.mu.Lock()
	defer s.mu.Unlock()
	if !force && s.fresh > 0 && now < s.fresh+refreshInterval {
		return
	}
	s.fresh = max(now, 1)
	open := map[uint32]bool{}
	s.stats, s.windows, s.led = m.diskStats(), nil, ledLoad{}
	previous := s.backlogs
	s.backlogs = make(map[uint32]backlog, len(previous))
	busy, lasting := m.cfg.Limits.BusyRange()
	for _, r := range m.cfg.Replicas.All() {
		open[r.ID()] = true
		load := r.Measure(now, max(1, busy), lasting)
		if r.ID() != fsm.Meta {
			s.led.add(&load)
		}
		status := r.Group().Status()
		report := m.reportOf(r, status, &load)
		if report.Leads {
			b := previous[r.ID()]
			report.Stuck = b.observe(now, &status, m.cfg.Router.Pace().Write())
			s.backlogs[r.ID()] = b
		}
		s.update(report, now)
		if load.LastSlot > 0 {
			s.windows = append(s.windows, placement.SplitWindow{Range: r.ID(), First: load.FirstSlot, Last: load.LastSlot})
		}
	}
	m.history.retain(open)
	for id, old := range s.replicas {
		if !open[id] && !old.gone {
			s.seq++
			old.gone, old.seq = true, s.seq
		}
	}
}

// leadershipChanged reports whether a local replica has won or lost the leadership since the last
// refresh.
func (m *Monitor) leadershipChanged() bool {
	return slices.ContainsFunc(m.cfg.Replicas.All(), func(r *partition.Replica) bool {
		return r.Leads() != m.local.replica(r.ID()).Leads
	})
}

// Disk returns the size of this node's data, the free space, and whether writes are refused.
func (m *Monitor) Disk() (used, free int64, low bool) {
	bytes, _ := m.cfg.Disk.Free()
	return int64(m.used.Load()), int64(bytes), m.cfg.Disk.Low()
}

// diskStats returns the disk usage. A disk that refuses writes is reported as full.
func (m *Monitor) diskStats() (f nodeStats) {
	if free, measured := m.cfg.Disk.Free(); measured {
		f.diskUsed, f.diskFree = max(1, m.used.Load()), free
	}
	if m.cfg.Disk.Low() {
		f.diskFree = 0
	}
	return f
}

func (m *Monitor) reportOf(r *partition.Replica, status raftgroup.Status, load *partition.Load) placement.ReplicaReport {
	leads := r.Leads()
	if r.ID() == fsm.Meta && !leads {
		// Every node is a member of the meta group, and only the leader's report needs to list them all.
		status.Peers = slices.DeleteFunc(slices.Clone(status.Peers), func(p raftgroup.Peer) bool { return !p.Voter })
	}
	report := placement.ReplicaReport{Range: r.ID(), Leads: leads, Term: status.Term, Applied: status.Applied,
		Members: m.membersOf(r.ID(), r.Machine().Applied(), &status), Empty: !r.Machine().Initialized()}
	if report.Empty {
		// The leader truncates its log up to this index, which forces a snapshot even if the range
		// never changed.
		report.Applied = max(1, report.Applied)
	}
	state := r.Machine().State()
	size, known := m.sizeOf(r.ID(), &state)
	if !report.Leads || !known || load.Measured == 0 {
		return report
	}
	report.Measured, report.HalfLoad = load.Measured, load.HalfLoad
	report.OpsPerSec, report.WritesPerSec = uint64(load.OpsPerSec), uint64(load.WritesPerSec)
	report.Bytes, report.HalfSize = uint64(size.bytes), size.half
	return report
}

// update records a replica's report, unless it is too similar to the last one to affect planning.
func (s *localStatus) update(r placement.ReplicaReport, now time.Duration) {
	s.stats.opsPerSec += r.OpsPerSec
	since := now - r.Measured
	old := s.replicas[r.Range]
	if old != nil && !old.gone && similar(&old.ReplicaReport, &r) &&
		(r.Measured == 0 || near(uint64(old.since), uint64(since), uint64(time.Second))) {
		return
	}
	s.seq++
	s.replicas[r.Range] = &localReplica{ReplicaReport: r, since: since, seq: s.seq}
}

func similar(a, b *placement.ReplicaReport) bool {
	sameState := a.Leads == b.Leads && a.Empty == b.Empty && a.Stuck == b.Stuck
	sameLog := a.Term == b.Term && a.Applied == b.Applied && slices.Equal(a.Members, b.Members)
	sameHalves := (a.Measured > 0) == (b.Measured > 0) && fsm.Compare(a.HalfLoad, b.HalfLoad) == 0 && fsm.Compare(a.HalfSize, b.HalfSize) == 0
	nearLoad := near(a.Bytes, b.Bytes, 1<<20) && near(a.OpsPerSec, b.OpsPerSec, 10) && near(a.WritesPerSec, b.WritesPerSec, 10)
	sameMeasurements := sameHalves && nearLoad
	return sameState && sameLog && sameMeasurements
}

// near reports whether a and b differ by at most an eighth or by at most amount.
func near(a, b, amount uint64) bool {
	off := max(a, b) - min(a, b)
	return off <= max(a, b)/8 || off <= amount
}

// since returns the changes after known, or the full status if known is from another run.
func (s *localStatus) since(known version, now time.Duration) statusResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := statusResponse{version: version{s.incarnation, s.seq}, since: known.seq, stats: s.stats}
	if known.incarnation != s.incarnation || known.seq > s.seq {
		resp.full, resp.since = true, 0
	}
	for id, r := range s.replicas {
		switch {
		case r.seq <= known.seq && !resp.full:
		case r.gone:
			resp.removed = append(resp.removed, id)
		default:
			resp.changed = append(resp.changed, r.at(now))
		}
	}
	return resp
}

func (s *localStatus) report(now time.Duration) placement.NodeReport {
	full := s.since(version{}, now)
	all := full.stats.report()
	all.Replicas = full.changed
	return all
}

// replica returns the last report of a local replica, or the zero report.
func (s *localStatus) replica(id uint32) placement.ReplicaReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.replicas[id]; r != nil && !r.gone {
		return r.ReplicaReport
	}
	return placement.ReplicaReport{}
}
