package node

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// rangeEvents queues the splits and merges that local state machines have applied. The manager
// handles them on its own goroutine, so that they do not block the parent's log.
type births struct {
	mu      sync.Mutex
	waiting []birth
	ended   []birth
	opening map[uint32]bool
	wake    chan struct{}
}

type birth struct{ parent, child uint32 }

func newBirths() births { return births{opening: map[uint32]bool{}, wake: make(chan struct{}, 1)} }

func (b *births) put(parent uint32, born, absorbed []uint32) {
	b.mu.Lock()
	for _, child := range born {
		b.waiting = append(b.waiting, birth{parent, child})
	}
	for _, id := range absorbed {
		b.ended = append(b.ended, birth{parent, id})
	}
	b.mu.Unlock()
	wake(b.wake)
}

func (b *births) take() (born, ended []birth) {
	b.mu.Lock()
	defer b.mu.Unlock()
	born, ended, b.waiting, b.ended = b.waiting, b.ended, nil, nil
	return born, ended
}

// tryLock takes the lock of a partition, and reports whether it was free.
func (b *births) begin(id uint32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.opening[id] {
		return false
	}
	b.opening[id] = true
	return true
}

func (b *births) end(id uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.opening, id)
}

// handleRangeEvents opens split children and destroys subsumed replicas until ctx is done.
func (n *Node) bear() {
	for {
		born, ended := n.births.take()
		for _, b := range born {
			if err := n.deliver(b); err != nil {
				n.fault(err)
				return
			}
		}
		for _, b := range ended {
			if err := n.endAbsorbed(b.parent, b.child); err != nil {
				n.fault(err)
				return
			}
		}
		select {
		case <-n.births.wake:
		case <-n.ctx.Done():
			return
		}
	}
}

// openChild opens the replica of a split child. If the split left a tombstone instead, because this
// node was not a member at the time, it clears the child's data.
func (n *Node) deliver(b birth) error {
	for !n.births.begin(b.child) {
		if !clock.Pause(n.ctx, time.Millisecond) {
			return nil
		}
	}
	opened, err := n.deliverOnce(b.child)
	n.births.end(b.child)
	if err != nil || !opened {
		return err
	}
	if parent := n.Replica(b.parent); parent != nil && parent.Leads() {
		n.start(func() { n.enthrone(parent, b.child) })
		wake(n.stepping)
	}
	return nil
}

func (n *Node) deliverOnce(id uint32) (opened bool, err error) {
	if n.Replica(id) != nil {
		return true, nil
	}
	if graves, err := fsm.Graves(n.store); err != nil {
		return false, err
	} else if slices.ContainsFunc(graves, func(g fsm.Grave) bool { return g.ID == id && !g.Cleared }) {
		return false, n.clearGrave(id)
	}
	return n.openStored(id)
}

// openStored opens a replica from its record in the store. It returns false if the record is gone,
// because the replica was destroyed or its left neighbor has just applied a merge.
func (n *Node) openStored(id uint32) (opened bool, err error) {
	if there, err := n.stored(id); err != nil || !there {
		return false, err
	}
	if err = n.openReplica(id); err == nil {
		return true, nil
	}
	if there, gone := n.stored(id); gone == nil && !there {
		err = nil
	}
	return false, err
}

// splitPeers returns the bootstrap peers of a partition that a local split created, or false for
// any other partition.
func (n *Node) birthOf(id uint32) (peers []raftgroup.Peer, born bool, err error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	b, born, err := fsm.LoadBirth(snap, id)
	for _, m := range b.Members {
		peers = append(peers, raftgroup.Peer{ID: m.ID, Addr: m.ID, Voter: m.Voter})
	}
	return peers, born, err
}

// childTimeout is how long campaign waits for a quorum. After that, the child elects a leader on
// the usual election timeout.
const bornTimeout = time.Second

// campaign starts an election in a split child as soon as a quorum has opened it, so that the child
// has a leader without an election timeout. The parent's leader calls it. It first nudges the
// parent, so that the followers learn that the split is committed.
func (n *Node) enthrone(parent *partition.Replica, child uint32) {
	parent.Nudge()
	r := n.Replica(child)
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, bornTimeout)
	defer cancel()
	voters, there := 0, make(chan struct{}, 16)
	for _, p := range r.Group().Status().Peers {
		if !p.Voter {
			continue
		}
		if voters++; p.ID == n.identity.Node() {
			there <- struct{}{}
			continue
		}
		n.start(func() {
			if _, err := n.hub.Call(ctx, p.ID, rpc.AwaitReplica, binary.AppendUvarint(nil, uint64(child))); err == nil {
				there <- struct{}{}
			}
		})
	}
	for have := 0; have < voters/2+1; have++ {
		select {
		case <-there:
		case <-ctx.Done():
			return
		}
	}
	r.Group().Campaign()
}

// handleAwaitReplica returns once this node has opened a partition's replica.
func (n *Node) handleBorn(ctx context.Context, body []byte) ([]byte, error) {
	id, rest, err := takeID(body)
	if err != nil || len(rest) > 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	for n.Replica(id) == nil {
		if !clock.Pause(ctx, time.Millisecond) || n.ctx.Err() != nil {
			return nil, rpc.Refuse(partition.ErrNotLeader)
		}
	}
	return nil, nil
}
