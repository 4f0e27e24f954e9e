package replicas

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// rangeEvents queues the splits and merges that local state machines have applied. The manager
// handles them on its own goroutine, so that they do not block the log.
type rangeEvents struct {
	mu             sync.Mutex
	splits, merges []rangeEvent
	ready          chan struct{}
}

// rangeEvent names a parent and its split child, or a partition and the one that it subsumed.
type rangeEvent struct{ left, right uint32 }

// RangeChanged queues the splits and merges that a partition has applied. It does not block.
func (m *Manager) RangeChanged(id uint32, c fsm.RangeChange) {
	for _, requests := range c.FinalRequests {
		m.cfg.Router.KeepRequests(requests)
	}
	m.events.mu.Lock()
	defer m.events.mu.Unlock()
	for _, child := range c.Children {
		m.events.splits = append(m.events.splits, rangeEvent{id, child})
	}
	for _, right := range c.Subsumed {
		m.events.merges = append(m.events.merges, rangeEvent{id, right})
	}
	notify.Send(m.events.ready)
}

// handleRangeEvents opens split children and destroys subsumed replicas until ctx is done.
func (m *Manager) handleRangeEvents(ctx context.Context) {
	for {
		m.events.mu.Lock()
		splits, merges := m.events.splits, m.events.merges
		m.events.splits, m.events.merges = nil, nil
		m.events.mu.Unlock()
		for _, e := range splits {
			if err := m.openChild(ctx, e.left, e.right); err != nil {
				m.cfg.OnFatal(err)
				return
			}
		}
		for _, e := range merges {
			if err := m.destroySubsumed(e.left, e.right); err != nil {
				m.cfg.OnFatal(err)
				return
			}
		}
		select {
		case <-m.events.ready:
		case <-ctx.Done():
			return
		}
	}
}

// openChild opens the replica of a split child. If the split left a tombstone instead, because this
// node was not a member at the time, it clears the child's data.
func (m *Manager) openChild(ctx context.Context, parentID, child uint32) error {
	m.locks.lock(child)
	opened, err := m.openChildLocked(child)
	m.locks.unlock(child)
	if err != nil || !opened {
		return err
	}
	if parent := m.cfg.Set.Get(parentID); parent != nil && parent.Leads() {
		m.campaigns.Go(func() { m.campaign(ctx, parent, child) })
		m.cfg.OnSplit()
	}
	return nil
}

func (m *Manager) openChildLocked(id uint32) (opened bool, err error) {
	if m.cfg.Set.Get(id) != nil {
		return true, nil
	}
	tombstone, found, err := m.tombstone(id)
	if err != nil {
		return false, err
	}
	if found && !tombstone.Cleared {
		return false, m.clearTombstone(id)
	}
	return m.openStored(id)
}

// splitPeers returns the bootstrap peers of a partition that a local split created, or false for
// any other partition.
func (m *Manager) splitPeers(id uint32) (peers []raftgroup.Peer, born bool, err error) {
	snap := m.cfg.Store.Snapshot()
	defer snap.Close()
	b, born, err := fsm.LoadSplitRecord(snap, id)
	for _, m := range b.Members {
		peers = append(peers, raftgroup.Peer{ID: m.ID, Addr: m.ID, Voter: m.Voter})
	}
	return peers, born, err
}

// childTimeout is how long campaign waits for a quorum. After that, the child elects a leader on
// the usual election timeout.
const childTimeout = time.Second

// campaign starts an election in a split child as soon as a quorum has opened it, so that the child
// has a leader without an election timeout. The parent's leader calls it. It first nudges the
// parent, so that the followers learn that the split is committed.
func (m *Manager) campaign(ctx context.Context, parent *partition.Replica, child uint32) {
	parent.ProposeEmpty()
	r := m.cfg.Set.Get(child)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, childTimeout)
	defer cancel()
	var voters []string
	for _, p := range r.Group().Status().Peers {
		if p.Voter {
			voters = append(voters, p.ID)
		}
	}
	var opened atomic.Int64
	taskgroup.Each(voters, len(voters), func(node string) {
		if node != m.cfg.NodeID {
			if _, err := awaitReplicaRPC.Call(ctx, m.cfg.Endpoint, node, partitionRequest(child)); err != nil {
				return
			}
		}
		count := int(opened.Add(1))
		if count == len(voters)/2+1 {
			r.Group().Campaign()
		}
	})
}

// handleAwaitReplica returns once this node has opened a partition's replica.
func (m *Manager) handleAwaitReplica(ctx context.Context, req partitionRequest) (rpc.Empty, error) {
	for m.cfg.Set.Get(uint32(req)) == nil {
		if !clock.Pause(ctx, time.Millisecond) {
			return rpc.Empty{}, rpc.Refuse(partition.ErrNotLeader)
		}
	}
	return rpc.Empty{}, nil
}
