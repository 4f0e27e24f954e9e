package node

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// PollInterval is the time between status polls, and PollTimeout bounds one round of them.
const (
	lookInterval = time.Second
	lookTimeout  = time.Second
	// liveFor is how long a node counts as live after a successful poll.
	liveFor = 3 * time.Second
	// caughtUpWithin is the number of entries by which a caught-up replica may lag.
	caughtUpWithin = 256
)

// statusCache holds the last status of each polled node.
type sights struct {
	mu   sync.Mutex
	seen map[string]seenNode
}

type seenNode struct {
	sight *sight
	at    time.Duration // start of the last successful poll, on the monotonic clock
}

func (s *sights) get(node string) (seenNode, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen, ok := s.seen[node]
	return seen, ok
}

// of returns a node's cached status, or an empty one.
func (s *sights) of(node string) *sight {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seen, ok := s.seen[node]; ok {
		return seen.sight
	}
	return newSight()
}

func (s *sights) put(node string, what *sight, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = map[string]seenNode{}
	}
	s.seen[node] = seenNode{what, max(at, s.seen[node].at)}
}

// retain drops the nodes that are no longer members.
func (s *sights) keep(members []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.seen, func(node string, _ seenNode) bool { return !slices.Contains(members, node) })
}

// PollMembers concurrently polls the members of every group that this node leads. The meta leader
// polls all nodes.
func (n *Node) lookAround() {
	ctx, cancel := context.WithTimeout(n.ctx, lookTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, node := range n.watched() {
		asking.Go(func() { n.lookAt(ctx, node) })
	}
	asking.Wait()
}

// Poll updates the cached status of a node, if the node responds.
func (n *Node) lookAt(ctx context.Context, node string) {
	began := n.cfg.Clock.Mono()
	if what, err := n.look(ctx, node, n.sights.of(node)); err == nil {
		n.sights.put(node, what, began)
	}
}

// Invalidate drops the cached report of a node's replica and requests an immediate poll.
func (n *Node) lookAgain(node string, id uint32) {
	n.sights.of(node).renew(id)
	wake(n.looking)
}

// fetch requests the changes since status was last updated and applies them to it.
func (n *Node) look(ctx context.Context, node string, old *sight) (*sight, error) {
	began := n.cfg.Clock.Mono()
	since := old.version()
	answer, err := n.hub.Call(ctx, node, rpc.NodeStatus, binary.AppendUvarint(binary.AppendUvarint(nil, since.life), since.seq))
	if err != nil {
		return nil, err
	}
	return old, old.learn(answer, began)
}

func (n *Node) watched() []string {
	want := map[string]bool{}
	for _, r := range n.Replicas() {
		if !r.Leads() {
			continue
		}
		if r.ID() == fsm.Meta {
			for _, id := range n.router.State().Members() {
				want[id] = true
			}
		}
		for _, p := range r.Group().Status().Peers {
			want[p.ID] = true
		}
	}
	delete(want, n.identity.Node())
	return slices.Collect(maps.Keys(want))
}

// handleStatus returns the changes of the local status since the requested version.
func (n *Node) handleLook(_ context.Context, body []byte) ([]byte, error) {
	life, rest, err := takeUint(body)
	if err != nil {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	seq, rest, err := takeUint(rest)
	if err != nil || len(rest) > 0 {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	n.refresh(life == 0) // A full request may come from an operator who has just changed something.
	return n.own.since(version{life, seq}, n.cfg.Clock.Mono()), nil
}

// Local returns this node's report. Unless fresh is set, it may be up to refreshInterval old.
func (n *Node) ownReport(now bool) placement.NodeReport {
	n.refresh(now)
	return n.own.report(n.cfg.Clock.Mono())
}
