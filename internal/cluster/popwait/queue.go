package popwait

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// queue holds this node's waiters for one key, in ticket order. It exists while it has waiters.
type queue struct {
	id      queueID
	waiters list.List // Of *waiter.

	partition uint32
	leader    string // The node that has the registration.
	// endRegistration stops what would trigger the next registration.
	endRegistration context.CancelFunc
}

// waiter is one blocked command.
type waiter struct {
	s      *Service
	ticket op.Timestamp
	places map[*queue]*list.Element // Guarded by s.mu.

	// mu is held until the wait starts and during each attempt, so a wait never ends while its pop
	// is in flight. It guards the fields below.
	mu   sync.Mutex
	ctx  context.Context
	try  func(key []byte) (served bool)
	done func(error) // Nil after the wait has ended.
}

// Start starts a wait that has been queued. On each turn the service calls try, which pops from the
// key and reports whether the command is complete. Afterwards, or when ctx ends, it calls done once.
// The error is nil if the command is complete or the deadline of ctx has passed, ErrTryAgain if ctx
// was cancelled, and ErrClusterDown if a key has had no leader for the request timeout.
type Start func(ctx context.Context, try func(key []byte) (served bool), done func(error))

// Enqueue adds a waiter to the queues of the keys. Every later call, on any node, queues behind it.
// Unless Enqueue fails, the caller must call the result without delay.
func (s *Service) Enqueue(ctx context.Context, keys [][]byte, typ mvcc.Type) (Start, error) {
	ticket, err := s.deps.Router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	w := &waiter{s: s, ticket: ticket, places: make(map[*queue]*list.Element, len(keys))}
	w.mu.Lock()
	created, err := s.join(w, keys, typ)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(turnTimeout)
	for _, q := range created {
		if time.Now().Before(deadline) {
			s.register(q)
		} else {
			s.spawn(func() { s.register(q) })
		}
	}
	return w.start, nil
}

// join adds w to its queues and returns those that it has created.
func (s *Service) join(w *waiter, keys [][]byte, typ mvcc.Type) (created []*queue, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, errStopping
	}
	for _, key := range keys {
		id := queueID{string(key), typ}
		q := s.queues[id]
		if q == nil {
			q = &queue{id: id, endRegistration: func() {}}
			s.queues[id], created = q, append(created, q)
		}
		if w.places[q] != nil {
			continue
		}
		e := q.waiters.PushBack(w)
		for e.Prev() != nil && e.Prev().Value.(*waiter).ticket > w.ticket {
			q.waiters.MoveBefore(e, e.Prev())
		}
		w.places[q] = e
	}
	return created, nil
}

func (w *waiter) start(ctx context.Context, try func([]byte) bool, done func(error)) {
	defer w.mu.Unlock()
	stop := context.AfterFunc(ctx, func() { w.end(nil) })
	w.ctx, w.try = ctx, try
	w.done = func(err error) {
		stop()
		done(err)
	}
}

// end ends the wait without an element.
func (w *waiter) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.abandon(err)
}

// abandon is end for a caller that holds w.mu.
func (w *waiter) abandon(err error) {
	if err == nil && errors.Is(w.ctx.Err(), context.Canceled) {
		err = errCancelled
	}
	w.finish(err)
}

// finish removes the waiter from its queues and reports the outcome. It requires w.mu.
func (w *waiter) finish(err error) {
	done, s := w.done, w.s
	if w.done = nil; done == nil {
		return
	}
	s.mu.Lock()
	for q, e := range w.places {
		if q.waiters.Remove(e); q.waiters.Len() == 0 {
			delete(s.queues, q.id)
			q.endRegistration()
		}
	}
	s.mu.Unlock()
	done(err)
}

// attempt lets the waiter pop from a key.
func (w *waiter) attempt(key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.done == nil:
	case w.ctx.Err() != nil:
		w.abandon(nil)
	case w.try([]byte(key)):
		w.finish(nil)
	}
}

// fail ends the waits of a queue. It requires s.mu.
func (q *queue) fail(err error) {
	for e := q.waiters.Front(); e != nil; e = e.Next() {
		go e.Value.(*waiter).end(err)
	}
}

// first returns the first waiter of a queue, or nil.
func (s *Service) first(id queueID) *waiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[id]; q != nil {
		return q.waiters.Front().Value.(*waiter)
	}
	return nil
}

// useTurn handles an offer and returns the ticket of the waiter that is first afterwards, or 0. If
// the offer is for a waiter that has left, another node may be next, so no waiter pops.
func (s *Service) useTurn(ctx context.Context, offer position) op.Timestamp {
	began := time.Now()
	if w := s.first(offer.id); w != nil && w.ticket <= offer.ticket {
		w.attempt(offer.id.key)
	}
	w := s.first(offer.id)
	if w == nil {
		return 0
	}
	if ctx.Err() != nil || time.Since(began) > turnTimeout/2 { // The leader may have skipped this node.
		s.registerAgain(func(q *queue) bool { return q.id == offer.id })
	}
	return w.ticket
}

// registerAgain repeats the registrations of the matching queues in the background.
func (s *Service) registerAgain(matches func(*queue) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		if matches(q) {
			s.spawn(func() { s.register(q) })
		}
	}
}

// register sends the first ticket of a queue to the leader of its key, and arranges for the next
// registration.
func (s *Service) register(q *queue) {
	partition := s.partition(q.id)
	leader := s.leader(partition)
	s.mu.Lock()
	if s.queues[q.id] != q {
		s.mu.Unlock()
		return
	}
	q.endRegistration()
	ctx, cancel := context.WithCancel(s.ctx)
	q.partition, q.leader, q.endRegistration = partition, leader, cancel
	p := position{q.id, s.self, q.waiters.Front().Value.(*waiter).ticket}
	s.mu.Unlock()

	renew := func(err error) { s.spawn(func() { s.renew(ctx, q, err) }) }
	if s.deps.Router.Version().Get() < op.V2 {
		s.registerV1(ctx, p, renew)
		return
	}
	unfollow := s.deps.Router.Leaders().AfterChange(partition, leader, time.Now(), renew)
	context.AfterFunc(ctx, func() { unfollow() })
	if leader == "" {
		return
	}
	pause := refreshInterval
	if s.send(ctx, leader, p) != nil {
		pause = retryInterval
	}
	timer := time.AfterFunc(pause, func() { renew(nil) })
	context.AfterFunc(ctx, func() { timer.Stop() })
}

// renew replaces the registration with context ctx, or ends the waits of the queue with err.
func (s *Service) renew(ctx context.Context, q *queue, err error) {
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		s.mu.Lock()
		q.fail(err)
		s.mu.Unlock()
	}
	s.register(q) // Even after an error, a waiter may join before the queue is empty.
}

func (s *Service) send(ctx context.Context, leader string, p position) error {
	if leader == s.self {
		s.turns.register(p)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	_, err := registerMethod.Call(ctx, s.deps.Endpoint, leader, p)
	return err
}
