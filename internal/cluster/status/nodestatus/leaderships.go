package nodestatus

import (
	"context"
	"maps"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

const (
	// A node fails as a leader when stallsMax checks within stallsWindow have found a stall. That is one
	// long stall or several short ones.
	stallsMax    = 3
	stallsWindow = time.Minute
	// stallAllowance is the additional time for a commit that shares a link with a snapshot. It also applies to
	// the state machine, because a busy store holds back writes for seconds, and each node's at another time.
	stallAllowance = 4 * time.Second
)

// leaderships is what FindStalls remembers between its calls.
type leaderships struct {
	byGroup map[uint32]*leadership
	// stalls holds the monotonic times of the last checks that have found a stall, oldest first.
	stalls []time.Duration
}

// leadership is a term in which this node leads a group.
type leadership struct {
	term          uint64
	commit, apply standstill
}

// standstill measures for how long an index has not moved while entries wait beyond it.
type standstill struct {
	waiting bool
	index   uint64
	since   time.Duration
}

// observe records an index and the one that it should reach. It returns the length of the standstill.
func (s *standstill) observe(now time.Duration, index, goal uint64) time.Duration {
	if !s.waiting || index != s.index || index >= goal {
		*s = standstill{waiting: index < goal, index: index, since: now}
	}
	return now - s.since
}

// NoteDeposed records that this node has lost a leadership without giving it up. It returns for how long the node ranks lower.
func (m *Monitor) NoteDeposed() time.Duration { return m.penalty.impose(m.cfg.Clock.Mono(), deposed) }

// FindStalls judges this node by the progress of the groups that it leads. If the node has failed, it returns the groups
// that make no progress although their other voters could, and for how long the node ranks lower. One goroutine must
// call it, once per PollInterval. docs/internals/placement.md explains the rule.
func (m *Monitor) FindStalls(ctx context.Context) (stuck []*partition.Replica, penalty time.Duration) {
	stuck = m.confirmStalls(ctx, m.findSuspects())
	if len(stuck) == 0 {
		return nil, 0
	}
	l, now := &m.leaderships, m.cfg.Clock.Mono()
	l.stalls = append(l.stalls[max(0, len(l.stalls)+1-stallsMax):], now)
	if len(l.stalls) < stallsMax || now-l.stalls[0] > stallsWindow {
		return nil, 0
	}
	return stuck, m.penalty.impose(now, stalled)
}

// suspect is a group whose commit index or applied index stands still.
type suspect struct {
	replica *partition.Replica
	status  raftgroup.Status
	// commit and apply are the lengths of the standstills, less what this node's own state explains.
	commit, apply time.Duration
}

// findSuspects observes the groups that this node leads.
func (m *Monitor) findSuspects() (suspects []suspect) {
	previous, now := m.leaderships.byGroup, m.cfg.Clock.Mono()
	m.leaderships.byGroup = map[uint32]*leadership{}
	var allowance time.Duration
	for _, r := range m.cfg.Replicas.All() {
		status, l := r.Group().Status(), previous[r.ID()]
		if !status.Leader {
			continue
		}
		if l == nil || l.term != status.Term {
			l = &leadership{term: status.Term}
		}
		m.leaderships.byGroup[r.ID()] = l
		if status.SendingSnapshot {
			allowance = stallAllowance
		}
		s := suspect{replica: r, status: status}
		s.commit = l.commit.observe(now, status.Commit, max(status.Last, status.Storing)) - raftgroup.TransferTime(status.SendingBytes)
		s.apply = l.apply.observe(now, status.Applied, status.Commit) - stallAllowance
		suspects = append(suspects, s)
	}
	for i := range suspects {
		suspects[i].commit -= allowance
	}
	return slices.DeleteFunc(suspects, func(s suspect) bool { return max(s.commit, s.apply) < m.cfg.ElectionTimeout })
}

func votersOf(status *raftgroup.Status) (ids []string) {
	for _, p := range status.Peers {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// confirmStalls polls the other voters of the suspects. It returns the groups in which these voters are a quorum
// that could make progress without this node.
func (m *Monitor) confirmStalls(ctx context.Context, suspects []suspect) (stuck []*partition.Replica) {
	others := map[string]bool{}
	for i := range suspects {
		addAll(others, votersOf(&suspects[i].status)...)
	}
	delete(others, m.cfg.NodeID)
	for _, silent := range CallEach(ctx, slices.Collect(maps.Keys(others)), m.Poll) {
		delete(others, silent)
	}
	for i := range suspects {
		s := &suspects[i]
		status, voters, able := s.replica.Group().Status(), votersOf(&s.status), 0
		if status.Commit != s.status.Commit {
			s.commit = 0
		}
		if status.Applied != s.status.Applied {
			s.apply = 0
		}
		for _, id := range voters {
			if others[id] && m.couldProgress(id, s) {
				able++
			}
		}
		if able > len(voters)/2 {
			stuck = append(stuck, s.replica)
		}
	}
	return stuck
}

// couldProgress reports whether a voter that has just responded is free of the cause of a standstill. It must
// store entries much faster than this node commits them, or have applied what this node has not.
func (m *Monitor) couldProgress(node string, s *suspect) bool {
	peer := m.cache.of(node)
	stats, own := peer.verdicts()
	r := peer.replica(s.replica.ID())
	if r == nil || r.Empty || conditionOf(stats, own).DiskFull {
		return false
	}
	return s.commit >= max(m.cfg.ElectionTimeout, slowFactor*own.speed.high) ||
		s.apply >= m.cfg.ElectionTimeout && r.Applied > s.status.Applied
}
