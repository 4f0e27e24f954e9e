package wait

import (
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const (
	// sessionTTL is one poll and a margin. It is short because a session holds queue
	// positions and undelivered results.
	sessionTTL = waitSlice + 2*time.Second
	// unpolledTurnTimeout is how long a turn for a lock waits for a poll, in addition to two round trips. A node that does not
	// poll has probably failed, so its waiters do not get the time for a write.
	unpolledTurnTimeout = time.Second
	// resultsBatch is the maximum number of results in one response.
	resultsBatch = 4096
)

// server queues the requests of other nodes at the local leaders.
type server struct {
	*Service
	sessions *longpoll.Server[*session]
}

func newServer(service *Service) *server {
	deps := service.deps
	open := func(wake func()) *session {
		return &session{service: service, wake: wake, waiters: map[uint64]*waiter{}}
	}
	s := &server{Service: service}
	s.sessions = longpoll.NewServer(sessionTTL, open, (*session).close)
	lockMethod.Handle(deps.Endpoint, s.handleLock)
	leaveMethod.Handle(deps.Endpoint, s.handleLeave)
	updateMethod.Handle(deps.Endpoint, s.handleUpdate)
	pollMethod.Handle(deps.Endpoint, s.handlePoll)
	keysMethod.Handle(deps.Endpoint, s.keys.answer)
	return s
}

// withTimeout returns the context of a wait. Cancelling it with the cause context.DeadlineExceeded
// ends the wait like its timeout: the waiter keeps its position for a short time.
func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(d, func() { cancel(context.DeadlineExceeded) })
	return ctx, func(cause error) {
		timer.Stop()
		cancel(cause)
	}
}

func (s *server) handleLeave(_ context.Context, req leaveRequest) (rpc.Empty, error) {
	if replica := s.deps.Replica(req.partition); replica != nil {
		req.condition.leave(s.Service, replica)
	}
	return rpc.Empty{}, nil
}

func (s *server) handleUpdate(_ context.Context, req updateRequest) (rpc.Empty, error) {
	session, err := s.sessions.Session(req.session, req.first)
	if err != nil {
		return rpc.Empty{}, err
	}
	for _, w := range req.waiters {
		session.State.enqueue(&waiter{newWaiter: w, replica: s.deps.Replica(w.partition)})
	}
	for _, number := range req.cancelled {
		session.State.cancel(number)
	}
	for _, c := range req.left {
		s.keys.leave(&c)
	}
	return rpc.Empty{}, nil
}

// handlePoll waits until some of the session's waiters have finished, and returns their results.
func (s *server) handlePoll(ctx context.Context, req pollRequest) (results pollResponse, err error) {
	session, err := s.sessions.Session(req.session, false)
	if err != nil || session.Repeated(req.poll) {
		return nil, err
	}
	if err := session.Wait(ctx, req.timeout, session.State.hasFinished); err != nil {
		return nil, err
	}
	for _, w := range session.State.takeFinished() {
		results = append(results, waitResult{w.number, s.report(w)})
		if w.unpolled != nil && s.deps.Unreachable != nil {
			s.skipIfNodeFails(req.session.Node, w.condition.(turnCondition), w.replica)
		}
	}
	return results, nil
}

// skipIfNodeFails ends the turn of a woken waiter once its node is unreachable. The poll that carries a wake-up can
// outlive its node, and the next waiter would then wait out the time for a slow write.
func (s *server) skipIfNodeFails(node string, c turnCondition, at *partition.Replica) {
	time.AfterFunc(unpolledTurnTimeout/2, func() {
		switch {
		case s.ctx.Err() != nil || !at.Locks().AwaitsWrite(c.acquire.Name, c.acquire.Owner):
		case s.deps.Unreachable(node):
			c.leave(s.Service, at)
		default:
			s.skipIfNodeFails(node, c, at)
		}
	})
}

// report encodes the result of a waiter, and removes a waiter that timed out from the queue
// unless its client will call again.
func (s *server) report(w *waiter) []byte {
	if w.replica == nil {
		return s.deps.Router.NoReplicaResponse(w.partition)
	}
	if w.err == nil && timedOut(&w.res) && (!keepsPosition(w.condition) || w.cancelled) {
		w.condition.leave(s.Service, w.replica)
	}
	return router.EncodeResponse(w.replica, []op.Result{w.res}, w.err)
}

// session holds the waiters of one other node.
type session struct {
	service *Service
	wake    func()

	mu         sync.Mutex         // Guards the fields below. It is taken under the lock of a wait queue.
	lastNumber uint64             // The highest waiter number so far; a repeated update has no effect.
	waiters    map[uint64]*waiter // Nil after the session has ended.
	finished   []*waiter          // Waiters whose results have not been polled.
}

// waiter is a request of another node's client that is queued here.
type waiter struct {
	newWaiter
	replica *partition.Replica // Nil if this node has no replica of the partition.
	cancel  context.CancelCauseFunc
	res     op.Result
	err     error
	// cancelled is set if the other node has ended the wait early. session.mu guards it until the waiter finishes.
	cancelled bool
	// unpolled gives up a turn after unpolledTurnTimeout. It is nil for any other result. session.mu guards it.
	unpolled *time.Timer
}

func (s *session) enqueue(w *waiter) {
	ctx, cancel := withTimeout(context.Background(), w.timeout)
	w.cancel = cancel
	s.mu.Lock()
	ignore := s.waiters == nil || w.number <= s.lastNumber
	if !ignore {
		s.lastNumber, s.waiters[w.number] = w.number, w
	}
	s.mu.Unlock()
	switch {
	case ignore:
		cancel(nil)
	case w.replica == nil:
		s.finish(w, op.Result{}, partition.ErrNotLeader)
	default:
		w.condition.enter(ctx, s.service, w.replica, w.waited, func(res op.Result, err error) { s.finish(w, res, err) })
	}
}

// finish queues a waiter's result for the next poll, or releases it if the session has
// ended.
func (s *session) finish(w *waiter, res op.Result, err error) {
	s.mu.Lock()
	open := s.waiters[w.number] == w
	w.res, w.err = res, err
	if open {
		delete(s.waiters, w.number)
		s.finished = append(s.finished, w)
	}
	if _, lock := w.condition.(turnCondition); lock && open && locktable.OutcomeOf(&res) == locktable.Woken {
		timeout := unpolledTurnTimeout + 2*s.service.router.Pace().RoundTrip()
		w.unpolled = time.AfterFunc(timeout, func() { w.condition.leave(s.service, w.replica) })
	}
	s.mu.Unlock()
	w.cancel(nil)
	switch {
	case !open:
		s.release(w)
	case !errors.Is(err, errWithdrawn):
		s.wake()
	}
}

// errWithdrawn ends a waiter whose client does not wait for the result, which can therefore be sent
// with a later one.
var errWithdrawn = errors.New("the waiter was withdrawn")

// cancel ends a wait for a key, or makes a wait for a lock time out early. If the result is an
// unwanted success, the client releases it.
func (s *session) cancel(number uint64) {
	s.mu.Lock()
	w := s.waiters[number]
	if w != nil {
		w.cancelled = true
	}
	s.mu.Unlock()
	if w == nil {
		return
	}
	cause := context.DeadlineExceeded
	if _, ok := w.condition.(*keyCondition); ok {
		cause = errWithdrawn
	}
	w.cancel(cause)
}

// close cancels all waiters and releases the results that were not polled. A client that is still
// waiting retries on a new subscription.
func (s *session) close() {
	s.mu.Lock()
	waiters, finished := s.waiters, s.finished
	s.waiters, s.finished = nil, nil
	stopUnpolledTimers(finished)
	s.mu.Unlock()
	for _, w := range waiters {
		w.cancel(nil)
	}
	for _, w := range finished {
		s.release(w)
	}
}

func (s *session) release(w *waiter) {
	if succeeded(&w.res, w.err) {
		w.condition.release(s.service, &w.res)
	}
}

func (s *session) hasFinished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.finished) > 0
}

func (s *session) takeFinished() []*waiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.finished
	s.finished = nil
	if len(taken) > resultsBatch {
		taken, s.finished = taken[:resultsBatch], taken[resultsBatch:]
	}
	stopUnpolledTimers(taken)
	return taken
}

// stopUnpolledTimers requires session.mu.
func stopUnpolledTimers(finished []*waiter) {
	for _, w := range finished {
		if w.unpolled != nil {
			w.unpolled.Stop()
		}
	}
}
