// Package wait runs blocking lock requests (LOCK ... WAIT) across the cluster.
//
// The wait queue of a lock is in the memory of its partition's leader (see package partition). This
// package queues a request there, and queues it again after a leader change or a split. A request
// reaches the leader in one of three ways:
//
//   - Locally, if this node is the leader.
//   - By a direct call, which blocks at the leader for at most one slice. This is the fastest way
//     to get a lock that is passed on quickly, so the first attempt uses it.
//   - Through the node's long-poll subscription to the leader. Such a waiter needs no goroutine and
//     no RPC of its own, so later attempts use it, as do requests beyond directCallsMax.
//
// A request that waits at another node follows the partition's leader through
// router.LeaderMonitor. While there is no leader, it sends nothing and needs no goroutine.
//
// If a lock is granted but the grant cannot be delivered, one of the two nodes releases it.
package wait

import (
	"context"
	"sync/atomic"
	"time"

	"kahuna/internal/base/taskgroup"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Defaults of the limits that a leader enforces.
const (
	DefaultLockWaitersMax = 16384 // Waiters for one lock.
	DefaultWaitersMax     = 65536 // Waiters for all locks that a node leads.
)

const (
	// directCallsMax limits the direct calls in flight from this node.
	directCallsMax = 256
	// waitSlice is how long a direct call or a poll waits at the leader.
	waitSlice = 5 * time.Second
	// unboundedWait is the timeout sent for a request without a deadline, which is then renewed.
	unboundedWait = time.Hour
	// leaveTimeout is how long a reply waits for the leader to remove the owner from the queue.
	leaveTimeout = 250 * time.Millisecond
	// finalAttemptTimeout is how long after its deadline a request may still try to take the lock.
	// Clients wait only a little longer for the reply (3 s in package lockrun).
	finalAttemptTimeout = 2500 * time.Millisecond
)

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Router   *router.Router
	Endpoint *rpc.Endpoint
	// Replica returns the local replica of a partition, or nil.
	Replica func(id uint32) *partition.Replica
	// Mono reads the monotonic clock.
	Mono func() time.Duration
	// CheckDisk returns an error while the disk is too full for writes.
	CheckDisk func() error
}

// Service runs the blocking lock requests of this node's clients, and queues those of other nodes
// at the local leaders.
type Service struct {
	self        string
	deps        Deps
	router      *router.Router
	ctx         context.Context
	running     taskgroup.Group
	client      *client
	server      *server
	directCalls atomic.Int64
}

// New returns the service of the node with the given ID and registers its RPC handlers. Its
// background work stops when ctx ends.
func New(ctx context.Context, self string, deps Deps) *Service {
	s := &Service{self: self, deps: deps, router: deps.Router, ctx: ctx}
	s.client = &client{s: s, longpoll: longpoll.NewClient(self), byNode: map[string]*subscription{}}
	s.server = newServer(deps)
	return s
}

// Close waits for the service's goroutines. The context of New must be done, and the local
// replicas closed.
func (s *Service) Close() {
	s.server.sessions.Close()
	s.running.Wait()
}

// Wait acquires a lock, and waits for it in FIFO order until ctx ends with
// context.DeadlineExceeded. A grant that is then in flight is returned. A result without a grant
// means that this call has not acquired the lock and will not; if that is not known, the error is
// router.ErrUncertain.
//
// A leader change does not end the wait, but the request timeout without a leader does. If ctx is
// cancelled, the owner leaves the queue, and a grant that is in flight is released. An owner that
// asks again soon after leaving gets its old position.
func (s *Service) Wait(ctx context.Context, o *op.LockAcquire) op.Outcome {
	got := make(chan op.Outcome, 1)
	s.WaitThen(ctx, o, func(out op.Outcome) { got <- out })
	return <-got
}

// WaitThen is like Wait but does not block. It calls then once, from any goroutine; then must not
// block.
func (s *Service) WaitThen(ctx context.Context, o *op.LockAcquire, then func(op.Outcome)) {
	if err := s.deps.CheckDisk(); err != nil {
		then(op.Outcome{Err: err})
		return
	}
	r := &request{s: s, ctx: ctx, acquire: o, then: then, started: s.deps.Mono()}
	r.enqueue(true)
}

// releaseUndelivered releases a lock whose grant cannot be delivered to its client. It leaves the
// lock alone if the owner held it before, or has asked for it again since.
func releaseUndelivered(r *router.Router, o *op.LockAcquire, res *op.Result) {
	if res.Done && !res.Found {
		r.DoAsync([]op.Op{&op.LockExpire{Name: o.Name, Owner: o.Owner, Granted: op.Timestamp(res.Int)}})
	}
}
