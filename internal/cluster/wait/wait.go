// Package wait runs the blocking commands across the cluster: LOCK ... WAIT, pops and stream reads.
//
// Every wait queue is in the memory of a partition's leader. A request waits there for one
// condition: its turn for a lock (lock.go), elements in a key (keys.go), or new entries of a stream
// (entries.go). This package queues the request, and queues it again after a leader change, a split,
// a merge or a broken connection. A request reaches a leader on another node through this node's
// long-poll subscription to it, and so needs no goroutine and no RPC of its own.
//
// A request that waits at another node follows the partition's leader through
// router.LeaderMonitor. While there is no leader, it sends nothing and needs no goroutine.
//
// A request changes no data: the leader only wakes the waiter, whose node then writes. The client's node
// owns the request, and repeats it until it has a result. The leader may therefore drop a waiter at any
// time, and a request that arrives late or twice can only delay other waiters.
//
// A wait for a lock can also leave its write with the leader (lock_call.go). That write has a request ID.
package wait

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const (
	// directCallsMax limits the calls for locks that this node has in flight to other nodes.
	directCallsMax = 256
	// waitSlice is how long such a call or a poll waits at the leader.
	waitSlice = 5 * time.Second
	// unboundedWait is the timeout sent for a request without a deadline, which is then renewed.
	unboundedWait = time.Hour
	// leaveTimeout is how long a reply waits for the leader to remove the waiter from the queue, in addition to a round trip.
	leaveTimeout = 250 * time.Millisecond
)

var (
	errStopping  = fmt.Errorf("%w: the node is stopping", router.ErrTryAgain)
	errCancelled = fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain)

	errTooManyWaiters = fmt.Errorf("%w: too many owners wait for this lock or at its leader; "+
		"retry later, or raise lock-waiters-max or waiters-max", router.ErrTryAgain)
)

// condition is what a request waits for. It also identifies the request's waiter in the queue.
type condition interface {
	// name returns the name whose partition has the queue.
	name() op.Name
	// Append appends the encoding that visitCondition reads.
	Append(b []byte) []byte
	// enter queues the waiter at a local leader, and calls then once. The result is a wake-up if the
	// condition is met. If ctx ends with the cause context.DeadlineExceeded, it is locktable.TimedOut and
	// the waiter keeps its position for a short time. then must not block.
	enter(ctx context.Context, s *Service, at *partition.Replica, waited time.Duration, then func(op.Result, error))
	// leave gives up a position that a local leader has kept.
	leave(s *Service, at *partition.Replica)
	// release gives up a wake-up that will not be used. Any node may call it. It does not
	// block.
	release(s *Service, res *op.Result)
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Router   *router.Router
	Shipper  *ship.Shipper
	Endpoint *rpc.Endpoint
	// Replica returns the local replica of a partition, or nil.
	Replica func(id uint32) *partition.Replica
	// Mono reads the monotonic clock.
	Mono func() time.Duration
	// Unreachable reports whether another node has stopped responding. It may be nil.
	Unreachable func(node string) bool
}

// Service runs the blocking commands of this node's clients, and queues those of other nodes at the
// local leaders.
type Service struct {
	self        string
	deps        Deps
	router      *router.Router
	ctx         context.Context
	running     *workerpool.Pool[func()]
	client      *client
	server      *server
	keys        *KeyTable
	tails       *tails
	directCalls atomic.Int64
	keyWaiters  atomic.Int64
	contended   contendedLocks
}

// New returns the service of the node with the given ID and registers its RPC handlers. Its
// background work stops when ctx ends.
func New(ctx context.Context, self string, deps Deps) *Service {
	s := &Service{self: self, deps: deps, router: deps.Router, ctx: ctx}
	s.running = workerpool.NewFuncs(ctx)
	s.client = &client{s: s, longpoll: longpoll.NewClient(self), byNode: map[string]*subscription{}}
	s.keys = &KeyTable{s: s, queues: map[queueID]*keyQueue{}, streams: map[string]*streamWaits{}}
	s.tails = &tails{s: s, byKey: map[string]*tail{}}
	s.server = newServer(s)
	return s
}

// Keys returns the queues of the keys that this node leads.
func (s *Service) Keys() *KeyTable { return s.keys }

// KeyWaiters returns the number of this node's commands that are blocked on keys. A command counts
// once for each key.
func (s *Service) KeyWaiters() int { return int(s.keyWaiters.Load()) }

// Close waits for the service's goroutines. The context of New must be done, and the local
// replicas closed.
func (s *Service) Close() {
	s.server.sessions.Close()
	s.running.Wait()
}
