// Package popwait orders the clients that are blocked in BLPOP, BZPOPMIN and similar commands, so
// that they are served first come, first served across all nodes.
//
// A waiter takes a timestamp as its ticket and joins a queue on its own node, one for each of its
// keys. The node registers the queue with the leader of the key's partition. When the key holds
// elements, the leader offers a turn to the node with the lowest ticket. That node lets its first
// waiter pop, with an ordinary write, and returns its next ticket. One element therefore wakes one
// waiter, and an element is never assigned to a waiter before that waiter removes it.
//
// The queues decide only the order. They are kept in memory: a node registers its queues again when
// a partition has a new leader, and a leader skips a node that does not answer an offer in time.
package popwait

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const (
	// turnTimeout is how long a leader waits for a node to use its turn, and how long a new command
	// waits for earlier waiters to be served.
	turnTimeout = time.Second
	// refreshInterval is how often a node repeats a registration. It repairs lost messages.
	refreshInterval = 10 * time.Second
	// registrationTTL is how long a leader keeps registrations that are not repeated.
	registrationTTL = 3 * refreshInterval
	// retryInterval is the pause after a failed registration or read.
	retryInterval = 100 * time.Millisecond
)

var (
	errStopping  = fmt.Errorf("%w: the node is stopping", router.ErrTryAgain)
	errCancelled = fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain)
)

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Router   *router.Router
	Endpoint *rpc.Endpoint
	// Others returns the IDs of the other nodes. It must not block.
	Others func() []string
	// AwaitChanges is watch.Service.AwaitChanges. Only cluster version 1 uses it.
	AwaitChanges func(context.Context, *op.Changes, func(op.Outcome))
}

// Service holds the waiters of this node's clients, and gives out turns for the keys that this node
// leads.
type Service struct {
	self  string
	deps  Deps
	turns *turnTable

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // Added to under closeMu.
	closeMu sync.RWMutex

	mu     sync.Mutex // Guards queues and the fields of each queue.
	queues map[queueID]*queue
}

// queueID identifies the waiters for one type of collection under one key.
type queueID struct {
	key string
	typ mvcc.Type
}

// New returns a service and registers its RPC handlers.
func New(self string, deps Deps) *Service {
	s := &Service{self: self, deps: deps, queues: map[queueID]*queue{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.turns = &turnTable{s: s, keys: map[queueID]*turnQueue{}}
	admitMethod.Handle(deps.Endpoint, func(ctx context.Context, req admitRequest) (rpc.Raw, error) {
		return s.turns.admit(ctx, req), nil
	})
	registerMethod.Handle(deps.Endpoint, func(_ context.Context, req position) (rpc.Empty, error) {
		s.turns.register(req)
		return rpc.Empty{}, nil
	})
	offerMethod.Handle(deps.Endpoint, func(ctx context.Context, req position) (rpc.Uint, error) {
		return rpc.Uint(s.useTurn(ctx, req)), nil
	})
	resyncMethod.Handle(deps.Endpoint, func(_ context.Context, leader rpc.Raw) (rpc.Empty, error) {
		s.registerAgain(func(q *queue) bool { return q.leader == string(leader) })
		return rpc.Empty{}, nil
	})
	return s
}

// Close ends all waits with router.ErrTryAgain and waits for the service's goroutines.
func (s *Service) Close() {
	s.closeMu.Lock()
	s.cancel()
	s.closeMu.Unlock()
	s.mu.Lock()
	for _, q := range s.queues {
		q.fail(errStopping)
	}
	s.mu.Unlock()
	s.running.Wait()
	s.turns.close()
}

// spawn runs f in a goroutine, unless the service is closed.
func (s *Service) spawn(f func()) {
	s.closeMu.RLock()
	defer s.closeMu.RUnlock()
	if s.ctx.Err() == nil {
		s.running.Go(f)
	}
}

// Observe reports changes that a local leader has applied. It does not block.
func (s *Service) Observe(changes []mvcc.Change) { s.turns.observe(changes) }

// BecameLeader makes the nodes repeat their registrations with this one. It may have restarted, or
// missed changes as a follower, without the others noticing a change of leader.
func (s *Service) BecameLeader() {
	if s.deps.Router.Version().Get() < op.V2 {
		return
	}
	s.registerAgain(func(q *queue) bool { return q.leader == s.self })
	for _, node := range s.deps.Others() {
		s.spawn(func() {
			ctx, cancel := context.WithTimeout(s.ctx, turnTimeout)
			defer cancel()
			_, _ = resyncMethod.Call(ctx, s.deps.Endpoint, node, rpc.Raw(s.self)) // The refresh is the fallback.
		})
	}
}

// RoutesChanged registers the queues whose keys have moved to another partition.
func (s *Service) RoutesChanged() {
	s.registerAgain(func(q *queue) bool { return q.partition != s.partition(q.id) })
}

// Waiting returns the number of this node's queued waiters. A waiter counts once for each key.
func (s *Service) Waiting() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		n += q.waiters.Len()
	}
	return n
}

func (s *Service) partition(id queueID) uint32 {
	return s.deps.Router.Partition(op.Key([]byte(id.key)))
}

// leader returns the node that gives out the turns of a partition, or "" if none is known.
func (s *Service) leader(partition uint32) string {
	if s.deps.Router.Version().Get() < op.V2 {
		return s.self // See v1.go.
	}
	return s.deps.Router.Leaders().Leader(partition)
}

// Admit must precede the first attempt of a blocking command. It lets earlier waiters take the
// elements that the keys hold, and reports for each key whether some are still waiting. The command
// must not pop from such a key, and must join its queue.
func (s *Service) Admit(ctx context.Context, keys [][]byte, typ mvcc.Type) (taken []bool) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	byLeader := map[string][]int{}
	for i, key := range keys {
		node := s.leader(s.deps.Router.Partition(op.Key(key)))
		byLeader[node] = append(byLeader[node], i)
	}
	delete(byLeader, "")
	taken = make([]bool, len(keys))
	for node, indexes := range byLeader {
		req := admitRequest{typ: typ}
		for _, i := range indexes {
			req.keys = append(req.keys, string(keys[i]))
		}
		var flags []byte
		if node == s.self {
			flags = s.turns.admit(ctx, req)
		} else {
			flags, _ = admitMethod.Call(ctx, s.deps.Endpoint, node, req) // After an error, the command proceeds.
		}
		for k := range min(len(flags), len(indexes)) {
			taken[indexes[k]] = flags[k] != 0
		}
	}
	return taken
}
