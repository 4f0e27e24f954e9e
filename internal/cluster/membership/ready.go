package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
)

// unreadyDelay is how long a node stays ready after it could last serve. It is longer than an
// election. All nodes lose a leader at the same time, and a load balancer must not be left without
// any ready node.
const unreadyDelay = 5 * time.Second

// Ready returns nil if the node can serve, or could within unreadyDelay, and otherwise the reason. A
// node can serve when it knows the range map, its replicas are open and not far behind, and it knows
// a leader of the meta group and of at least one partition. Ready does not block.
func (m *Manager) Ready() error {
	m.mu.Lock()
	err := m.unready
	m.mu.Unlock()
	if err != nil {
		return err
	}
	if m.Forming() {
		return errors.New("the new cluster is creating its replicas")
	}
	now := m.cfg.Clock.Mono()
	if err = m.checkServing(); err == nil {
		m.served.Store(int64(now) + 1)
		return nil
	}
	if served := m.served.Load(); served > 0 && now-time.Duration(served) < unreadyDelay {
		return nil
	}
	return err
}

// Forming reports whether this node has voted for a new cluster that does not have its replicas yet.
// It must admit no clients then, because their writes would be on one disk only.
func (m *Manager) Forming() bool { return m.forming.Load() }

// Founding reports whether this process has created its cluster, or voted for the node that did.
func (m *Manager) Founding() bool { return m.founding.Load() }

const (
	formingPoll = 50 * time.Millisecond
	// formingMax bounds the wait for replicas, which a node with a nearly full disk never gets.
	formingMax = 30 * time.Second
)

// awaitReplicas waits until a new cluster tolerates the loss of a node, if it is meant to, and then
// ends Forming.
func (m *Manager) awaitReplicas(ctx context.Context) {
	defer m.forming.Store(false)
	for deadline := m.cfg.Clock.Mono() + formingMax; m.Forming() && m.lacksReplicas(); {
		if m.cfg.Clock.Mono() >= deadline {
			m.cfg.Logger.Warn().Msg("admitting clients although the new cluster cannot lose a node yet; kahuna status shows why")
			return
		}
		if !clock.Pause(ctx, formingPoll) {
			return
		}
	}
}

func (m *Manager) lacksReplicas() bool {
	s := m.cfg.Router.State()
	if s.Node(m.cfg.Self.ID) == nil {
		return true // The router does not have the state yet.
	}
	tolerance, _ := m.cfg.Status.Health(s)
	return min(m.cfg.BootstrapExpect, s.Replication) >= 3 && tolerance == 0
}

// Joined reports whether the node is a member and knows the range map. Background work waits for
// this and not for Ready, so that one partition without a quorum does not stop work on the others.
func (m *Manager) Joined() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.unready == nil && m.cfg.Router.Routes().Version > 0
}

// checkServing returns the reason why the node cannot serve now, or nil.
func (m *Manager) checkServing() error {
	routes := m.cfg.Router.Routes()
	if routes.Version == 0 {
		return errors.New("the range map is not known yet")
	}
	for id, r := range routes.ByID {
		if slices.Contains(r.Replicas, m.cfg.Self.ID) && m.cfg.Replicas.Get(id) == nil && m.cfg.Replicas.Subsumer(id) == nil {
			return fmt.Errorf("the replica of partition %d is not open yet", id)
		}
	}
	// For its first seconds, a node waits for the leaders of all local replicas, so that it gets no
	// clients while elections are still running.
	starting := m.cfg.Clock.Mono()-m.started < unreadyDelay
	for _, r := range m.cfg.Replicas.All() {
		if err := m.checkReplica(r, starting || r.ID() == fsm.Meta); err != nil {
			return err
		}
	}
	if starting {
		return nil
	}
	for id := range routes.ByID {
		if m.cfg.Router.KnownLeader(id) != "" {
			return nil
		}
	}
	return fmt.Errorf("no partition has a leader; check that the other nodes are running and can reach this node at %s",
		m.cfg.Self.PeerAddr)
}

// lagMax is the number of entries by which a replica of a ready node may lag.
const lagMax = 4096

func (m *Manager) checkReplica(r *partition.Replica, needsLeader bool) error {
	if r.Leads() {
		return nil
	}
	s := r.Group().Status()
	switch {
	case needsLeader && (s.LeaderID == "" || s.LeaderID == m.cfg.Self.ID):
		return fmt.Errorf("partition %d has no leader yet; check that the other nodes are running and can reach this node at %s",
			r.ID(), m.cfg.Self.PeerAddr)
	case s.Applied+lagMax < s.Commit:
		return fmt.Errorf("the replica of partition %d is %d entries behind", r.ID(), s.Commit-s.Applied)
	}
	return nil
}

func (m *Manager) setUnready(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unready = err
}
