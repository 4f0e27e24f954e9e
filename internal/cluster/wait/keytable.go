package wait

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const (
	// wakeTimeout is how long a waiter without a call keeps its position, and how long an attempt
	// waits for earlier waiters to be served. See wakeTime.
	wakeTimeout = time.Second
	// readRetryInterval is the pause after a failed read of a key.
	readRetryInterval = 100 * time.Millisecond
	// noTicket is the ticket of a command that has not blocked. It is behind all waiters.
	noTicket = op.Timestamp(math.MaxInt64)
)

// waitedTypes lists the types that have blocking commands.
var waitedTypes = slices.DeleteFunc(op.Types(), func(t op.Type) bool { return !t.Info().Awaited })

// KeyTable holds the queues of the commands that are blocked on the keys that this node leads. While
// a key holds elements or a push is in the log, the table wakes its waiters one at a time, in ticket order.
// The table decides only the order: it changes no key.
type KeyTable struct {
	s    *Service
	size atomic.Int64 // len(queues) + len(streams), so that the apply path takes no lock while nothing waits.

	mu      sync.Mutex // Guards the fields below and those of the queues and waiters.
	queues  map[queueID]*keyQueue
	streams map[string]*streamWaits // By key; see entrytable.go.
	// graceEnd is when the waiters of a previous leader have had time to return. A queue that is
	// created earlier wakes no waiter until then.
	graceEnd time.Time
}

// queueID identifies the waiters for one type of collection under one key.
type queueID struct {
	key   string
	typ   op.Type
	group string // The consumer group, if typ is op.TypeStream.
}

// keyQueue is the queue of one key. It exists while it has waiters.
type keyQueue struct {
	id      queueID
	replica *partition.Replica // The key's leader.
	ctx     context.Context    // Ends when the queue is removed.
	cancel  context.CancelFunc

	waiters    []*keyWaiter // In ticket order.
	admissions []admission
	graceEnd   time.Time
	contents   contents
	version    op.Timestamp     // The version that contents describes.
	proposed   op.Timestamp     // The time of a push in the log that has not woken a waiter, or 0.
	delivery   op.DeliveryState // Of a stream, in that version.
	updates    uint64           // Counts the assignments to contents, so that an outdated read is ignored.
}

// contents is what a queue knows about its key.
type contents uint8

const (
	unknown contents = iota // A read is in flight.
	empty                   // The key does not exist, or has another type.
	filled
)

// keyWaiter is one command's entry in a keyQueue.
type keyWaiter struct {
	*keyCondition
	state keyWaiterState
	then  func(op.Result, error) // Ends the call. It is nil unless the state is called.
	stop  func() bool            // Stops watching the call's context, or stops wakeTimeout.
}

// keyWaiterState is the state of a keyWaiter, which delays those behind it until it is removed.
//
//	from             event                                         to
//	called           it is first, and the key has or gets elements woken
//	called           its call times out                            detached
//	called           its call is cancelled, or the key has moved   removed
//	woken, detached  it enters again                               called
//	woken, detached  it leaves, or wakeTimeout passes              removed
type keyWaiterState uint8

const (
	called   keyWaiterState = iota // A call waits for the wake-up.
	woken                          // The command is making an attempt.
	detached                       // The waiter is between two calls.
	removed
)

// enter implements condition.enter.
func (t *KeyTable) enter(ctx context.Context, at *partition.Replica, c *keyCondition, then func(op.Result, error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !at.Leads():
		then(op.Result{}, partition.ErrNotLeader)
		return
	case !at.Machine().Owns([]byte(c.id.key)):
		then(op.Result{Status: op.Moved}, nil)
		return
	}
	q := t.queues[c.id]
	if q == nil {
		q = t.addQueue(c.id)
	}
	q.replica = at
	if _, old := q.find(c.ticket); old != nil {
		if old.state == woken { // It has found nothing. The key may have expired, which is not a change.
			t.read(q)
		}
		q.remove(old, nil)
	}
	w := &keyWaiter{keyCondition: c, state: called, then: then}
	w.stop = context.AfterFunc(ctx, func() { t.callEnded(q, w, context.Cause(ctx)) })
	i, _ := q.find(c.ticket)
	q.waiters = slices.Insert(q.waiters, i, w)
	t.advance(q)
}

// callEnded handles the end of a call's context.
func (t *KeyTable) callEnded(q *keyQueue, w *keyWaiter, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case w.state != called:
	case errors.Is(cause, context.DeadlineExceeded):
		t.endCall(q, w, locktable.TimedOut, 0)
	default:
		q.remove(w, cause)
		t.advance(q)
	}
}

// leave removes a waiter that has no call.
func (t *KeyTable) leave(c *keyCondition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[c.id]
	if q == nil {
		return
	}
	if _, w := q.find(c.ticket); w != nil && w.state != called {
		if w.state == woken && q.id.typ == op.TypeStream && len(q.waiters) > 1 { // Observe cannot see what it has left.
			t.read(q)
		}
		q.remove(w, nil)
		t.advance(q)
	}
}

// wakeTime returns wakeTimeout plus the time in which a woken waiter can commit.
func (s *Service) wakeTime() time.Duration { return wakeTimeout + s.router.Pace().Commit() }

// expire removes a waiter that has had no call for wakeTimeout. If it was woken, its node may be
// frozen, so the node's other waiters must also enter again.
func (t *KeyTable) expire(q *keyQueue, w *keyWaiter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch w.state {
	case woken:
		if q.replica.WriterHasTurn(op.Key([]byte(q.id.key))) { // Its attempt may be waiting for a pessimistic lock.
			w.stop = time.AfterFunc(t.s.wakeTime(), func() { t.expire(q, w) }).Stop
			return
		}
		t.evict(q, func(other *keyWaiter) bool { return other.node == w.node })
	case detached:
		q.remove(w, nil)
		t.advance(q)
	}
}

// Proposed implements partition.Observer.Proposed. A push wakes the first waiter before it commits, so
// that the waiter's pop is ready for the next log entry. If the push fails, the waiter finds nothing.
func (t *KeyTable) Proposed(ops []op.Op, last op.Timestamp) {
	if t.size.Load() == 0 {
		return
	}
	for _, o := range ops {
		switch o := o.(type) {
		case *op.ListPush:
			t.expectPush(o.Key, op.TypeList, o.IfExists, last)
		case *op.SortedAdd:
			t.expectPush(o.Key, op.TypeSortedSet, o.IfExists, last)
		case *op.Multi:
			t.Proposed(o.Ops, last)
		}
	}
}

// expectPush ignores a push that cannot create the key, or that an intent may delay along with the pop.
func (t *KeyTable) expectPush(key []byte, typ op.Type, ifExists bool, at op.Timestamp) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[queueID{key: string(key), typ: typ}]
	if q != nil && !ifExists && q.replica.Machine().State().Intents == 0 {
		q.proposed = at
		t.advance(q)
	}
}

// Observe receives the changes that a local leader has applied. It does not block.
func (t *KeyTable) Observe(changes []mvcc.Change) {
	if t.size.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		if c.Name.Space != op.SpaceKey || len(c.Name.Sub) > 0 {
			continue
		}
		t.observeStream(c)
		for _, typ := range waitedTypes {
			if q := t.queues[queueID{key: string(c.Name.Key), typ: typ}]; q != nil {
				q.version = c.Record.TS
				t.update(q, c.Record.Type == typ && !c.Record.Deleted)
			}
		}
	}
}

// PartitionChanged must be called after a local replica has gained or lost its leadership or a
// range. The waiters for the keys that it no longer serves then look for the new leader.
func (t *KeyTable) PartitionChanged(id uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.graceEnd = time.Now().Add(locktable.FailoverTime(t.s.router.Pace()))
	t.evictReaders(id)
	for _, q := range t.queues {
		r := q.replica
		if r.ID() == id && (!r.Leads() || !r.Machine().Owns([]byte(q.id.key))) {
			t.evict(q, allWaiters)
		}
	}
}

// addQueue creates a queue. This and the following methods require t.mu.
func (t *KeyTable) addQueue(id queueID) *keyQueue {
	q := &keyQueue{id: id, graceEnd: t.graceEnd}
	q.ctx, q.cancel = context.WithCancel(t.s.ctx)
	t.queues[id] = q
	t.size.Add(1)
	if id.typ == op.TypeStream {
		t.waitsFor(id.key).groups[q] = struct{}{}
	}
	if grace := time.Until(q.graceEnd); grace > 0 {
		time.AfterFunc(grace, func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.advance(q)
		})
	}
	t.read(q)
	return q
}

// read finds out in the background whether the key of a queue holds elements.
func (t *KeyTable) read(q *keyQueue) {
	q.contents = unknown
	q.updates++
	updates := q.updates
	t.s.running.Go(func() {
		for q.ctx.Err() == nil {
			found, ok := t.inspect(q)
			if !ok {
				clock.Pause(q.ctx, readRetryInterval)
				continue
			}
			t.mu.Lock()
			if q.updates == updates {
				q.version, q.delivery = found.version, found.delivery
				t.update(q, found.filled)
			}
			t.mu.Unlock()
			return
		}
	})
}

func (t *KeyTable) update(q *keyQueue, hasElements bool) {
	q.contents = empty
	if hasElements {
		q.contents, q.proposed = filled, 0
	}
	q.updates++
	t.advance(q)
}

// advance follows every change of a queue. It answers the admissions that are due, and wakes the
// first waiter or removes an empty queue.
func (t *KeyTable) advance(q *keyQueue) {
	q.admissions = slices.DeleteFunc(q.admissions, q.answer)
	switch {
	case t.queues[q.id] != q:
	case len(q.waiters) == 0:
		delete(t.queues, q.id)
		t.size.Add(-1)
		if q.id.typ == op.TypeStream {
			delete(t.streams[q.id.key].groups, q)
			t.dropIfUnused(q.id.key)
		}
		q.cancel()
	case q.waiters[0].state != called || time.Now().Before(q.graceEnd):
	case q.contents == filled:
		t.endCall(q, q.waiters[0], locktable.Woken, q.version)
	case q.contents == empty && q.proposed != 0:
		t.endCall(q, q.waiters[0], locktable.WokenEarly, q.proposed)
		q.proposed = 0
	}
}

// endCall ends the call of a waiter, which keeps its position.
func (t *KeyTable) endCall(q *keyQueue, w *keyWaiter, outcome locktable.Outcome, at op.Timestamp) {
	w.stop()
	res := outcome.Result()
	res.TS = at
	w.then(res, nil)
	w.state, w.then = detached, nil
	if outcome.IsWakeUp() {
		w.state = woken
	}
	w.stop = time.AfterFunc(t.s.wakeTime(), func() { t.expire(q, w) }).Stop
}

// evict removes the matching waiters of a queue.
func (t *KeyTable) evict(q *keyQueue, matches func(*keyWaiter) bool) {
	q.waiters = slices.DeleteFunc(q.waiters, func(w *keyWaiter) bool {
		if matches(w) {
			w.end(nil)
		}
		return w.state == removed
	})
	t.advance(q)
}

func allWaiters(*keyWaiter) bool { return true }

// find returns the index for a ticket, and the waiter that has it or nil.
func (q *keyQueue) find(ticket op.Timestamp) (int, *keyWaiter) {
	i, found := slices.BinarySearchFunc(q.waiters, ticket, func(w *keyWaiter, t op.Timestamp) int { return cmp.Compare(w.ticket, t) })
	if !found {
		return i, nil
	}
	return i, q.waiters[i]
}

func (q *keyQueue) remove(w *keyWaiter, err error) {
	i, _ := q.find(w.ticket)
	q.waiters = slices.Delete(q.waiters, i, i+1)
	w.end(err)
}

// end marks a waiter as removed. If it has a call, that ends with err, and its request retries.
func (w *keyWaiter) end(err error) {
	w.stop()
	if w.state == called {
		w.then(op.Result{Status: op.Again}, err)
	}
	w.state = removed
}
