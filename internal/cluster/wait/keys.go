package wait

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
)

// KeyCommand is a command that blocks until one of its keys holds elements.
type KeyCommand struct {
	Keys [][]byte // Distinct, in order of priority.
	Type op.Type
	// Group is the consumer group of a command on streams. Their elements are the entries that the
	// group has not delivered, and every attempt is on all keys.
	Group []byte
	// Try makes one attempt on all keys or on one of them. The elements of a reserved key belong to
	// earlier waiters. Calls do not overlap, and the wait does not end during one.
	Try func(keys [][]byte, reserved []bool) TryResult
	// TryLast is Try for the last of several keys of one partition, in one log entry. It returns Reserved
	// if another of them exists, or if the entry cannot decide. A command on streams does not need it.
	TryLast func(keys [][]byte) TryResult
}

// TryResult is the result of KeyCommand.Try.
type TryResult uint8

const (
	Complete TryResult = iota // The command has its reply, which may be an error.
	Empty                     // No key has elements.
	Reserved                  // The first key that has elements is reserved, so nothing was taken.
)

// Block makes a command wait. It calls done once, from any goroutine; done must not block. The
// error is nil if the command is complete or the deadline of ctx has passed, ErrTryAgain if ctx was
// cancelled, and ErrClusterDown if a key has had no leader for the request timeout.
type Block func(ctx context.Context, done func(error))

// TryKeys makes the first attempt of a command. It returns nil if the command is complete. Otherwise
// the caller can block the command, which then precedes those of all later calls on any node.
func (s *Service) TryKeys(ctx context.Context, c KeyCommand) (Block, error) {
	w := &keyWait{KeyCommand: c, s: s, ticket: noTicket}
	complete, err := w.attempt(ctx)
	if complete || err != nil {
		return nil, err
	}
	w.ticket, err = s.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	return w.block, nil
}

// keyWait is a KeyCommand on its client's node. It has one request for each key. A leader does not
// assign an element to a waiter. It only wakes the waiter, which then takes an element with an
// ordinary write. So a lost message or a failed node cannot lose an element in a queue.
type keyWait struct {
	KeyCommand
	s      *Service
	ticket op.Timestamp // The position in all queues.

	ctx        context.Context
	done       func(error)
	unwatch    func() bool // Stops watching ctx.
	requestCtx context.Context
	cancel     context.CancelCauseFunc
	requests   []*request // The last request for each key. Only run changes it.

	mu    sync.Mutex // Guards the fields below.
	state keyWaitState
	woken []wakeUp // Those that run has not taken.
	err   error    // The first error of a request.
}

// wakeUp is the result of the request for one key.
type wakeUp struct {
	key     int          // The index in Keys.
	version op.Timestamp // When the key should hold elements.
	filled  bool         // Whether the push had been applied.
}

// keyWaitState is the state of a blocked keyWait.
//
//	from     event                                            to
//	blocked  a request has a result, or ctx ends              running
//	running  no wake-up is left                               blocked
//	running  the command is complete or failed, or ctx ended  ended
//
// Only the goroutine in run makes attempts and ends the wait, so the two cannot race.
type keyWaitState uint8

const (
	blocked keyWaitState = iota // Each key has a request, and the wait has no goroutine.
	running                     // A goroutine is in run.
	ended
)

func (w *keyWait) block(ctx context.Context, done func(error)) {
	w.s.keyWaiters.Add(int64(len(w.Keys)))
	w.mu.Lock()
	w.ctx, w.done = ctx, done
	w.requestCtx, w.cancel = context.WithCancelCause(w.s.ctx)
	for i := range w.Keys {
		w.requests = append(w.requests, w.newRequest(i))
	}
	requests := slices.Clone(w.requests)
	w.unwatch = context.AfterFunc(ctx, func() { w.notify(0, op.Outcome{}) })
	w.mu.Unlock()
	for _, r := range requests {
		r.enqueue()
	}
}

func (w *keyWait) newRequest(i int) *request {
	c := &keyCondition{queueID{string(w.Keys[i]), w.Type, string(w.Group)}, w.s.self, w.ticket}
	return w.s.newRequest(w.requestCtx, c, func(out op.Outcome) { w.notify(i, out) })
}

// notify receives the outcome of the request for a key, or an empty outcome when ctx has ended.
func (w *keyWait) notify(i int, out op.Outcome) {
	outcome := locktable.OutcomeOf(&out.Result)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state == ended {
		if outcome.IsWakeUp() {
			w.requests[i].condition.release(w.s, nil)
		}
		return
	}
	w.err = cmp.Or(w.err, out.Err)
	if outcome.IsWakeUp() {
		w.woken = append(w.woken, wakeUp{key: i, version: out.TS, filled: outcome == locktable.Woken})
	}
	if w.state == blocked {
		w.state = running
		w.s.running.Go(w.run)
	}
}

// run makes an attempt for the wake-ups so far, until there are none or the wait ends.
func (w *keyWait) run() {
	for {
		w.mu.Lock()
		woken, err := w.woken, w.err
		w.woken = nil
		if len(woken) == 0 && err == nil && w.ctx.Err() == nil {
			w.state = blocked
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		complete := false
		if err == nil && w.ctx.Err() == nil {
			complete, err = w.attemptWoken(woken)
		}
		if complete || err != nil || w.ctx.Err() != nil {
			w.end(woken, complete, err)
			return
		}
		for _, up := range woken {
			w.requests[up.key] = w.newRequest(up.key)
			w.requests[up.key].enqueue()
		}
	}
}

// attemptWoken is attempt for a command that was woken. It needs no admission for the first such key, nor
// for the keys before it if they are empty.
func (w *keyWait) attemptWoken(woken []wakeUp) (complete bool, err error) {
	up := slices.MinFunc(woken, func(a, b wakeUp) int { return a.key - b.key })
	keys, result := w.Keys[:up.key+1], Reserved
	switch {
	case w.Type == op.TypeStream && len(w.Keys) > 1:
	case up.key > 0 && w.s.shareLog(keys):
		result = w.TryLast(keys)
	case up.key == 0 || w.wasFirstFilled(up):
		result = w.Try(keys[up.key:], []bool{false})
	case !up.filled: // The push may have failed or be slow. Entering again keeps the position.
		result = Empty
	}
	if result == Reserved || result == Empty && len(woken) > 1 {
		return w.attempt(w.ctx)
	}
	return result == Complete, nil
}

// shareLog reports whether one log entry can check all keys with op.Absent.
func (s *Service) shareLog(keys [][]byte) bool {
	id := s.router.Partition(op.Key(keys[0]))
	elsewhere := func(key []byte) bool { return s.router.Partition(op.Key(key)) != id }
	return !slices.ContainsFunc(keys[1:], elsewhere)
}

// wasFirstFilled reports whether the key of a wake-up is known to have been the first with elements at that
// time. Redis serves a blocked client then, so a later push to an earlier key does not count. The read
// of the key itself waits for a push in flight.
func (w *keyWait) wasFirstFilled(up wakeUp) bool {
	ctx, cancel := context.WithTimeout(w.ctx, w.s.wakeTime())
	defer cancel()
	flags := w.askLeaders(ctx, w.Keys[:up.key+1], max(up.version, w.ticket))
	return flags[up.key] == keyFilled && bytes.Count(flags, []byte{keyAbsent}) == up.key
}

// end leaves all queues and reports the outcome.
func (w *keyWait) end(woken []wakeUp, complete bool, err error) {
	w.mu.Lock()
	w.state = ended
	woken = append(woken, w.woken...)
	w.mu.Unlock()
	w.unwatch()
	w.s.client.withdraw(w.requests)
	for _, up := range woken {
		w.requests[up.key].condition.release(w.s, nil)
	}
	w.cancel(errWithdrawn)
	w.s.keyWaiters.Add(-int64(len(w.Keys)))
	switch {
	case complete || errors.Is(w.ctx.Err(), context.DeadlineExceeded):
		err = nil
	case w.ctx.Err() != nil:
		err = errCancelled
	}
	w.done(err)
}

// attempt tries all keys, and reports whether the command is complete. It first lets earlier
// waiters take their elements, for at most wakeTime.
func (w *keyWait) attempt(ctx context.Context) (complete bool, err error) {
	admitCtx, cancel := context.WithTimeout(ctx, w.s.wakeTime())
	defer cancel()
	for {
		flags, unanswered := w.admit(admitCtx)
		// A write that waits for a leader cannot be withdrawn when its client leaves, so a read waits.
		if len(unanswered) > 0 {
			for _, out := range w.s.router.Do(ctx, unanswered) {
				err = cmp.Or(err, out.Err)
			}
		}
		if ctx.Err() != nil {
			return false, errCancelled
		}
		if err != nil {
			return false, err
		}
		reserved, absent := make([]bool, len(flags)), true
		for i, flag := range flags {
			reserved[i] = flag != keyFree
			absent = absent && flag == keyAbsent
		}
		if absent {
			return false, nil
		}
		if result := w.Try(w.Keys, reserved); result != Reserved {
			return result == Complete, nil
		}
		clock.Pause(admitCtx, time.Millisecond) // The leader may not have seen the elements yet.
	}
}

// keyNode returns the node that has the queue of a key, or "" if it is not known.
func (s *Service) keyNode(key []byte) string {
	return s.router.Leaders().Leader(s.router.Partition(op.Key(key)))
}

// keyCondition is met when a key holds elements or a push is in the log, and its queue has no lower ticket.
// The waiter then keeps its position, so that the next one is not woken, until it leaves or enters again.
// The result's TS is a time at which the key should hold elements, unless it is a stream. The outcome is
// locktable.WokenEarly while the push is only in the log.
type keyCondition struct {
	id     queueID
	node   string // The client's node.
	ticket op.Timestamp
}

func (c *keyCondition) name() op.Name { return op.Key([]byte(c.id.key)) }

func (c *keyCondition) enter(ctx context.Context, s *Service, at *partition.Replica, _ time.Duration, then func(op.Result, error)) {
	s.keys.enter(ctx, at, c, then)
}

func (c *keyCondition) leave(s *Service, _ *partition.Replica) { s.keys.leave(c) }

func (c *keyCondition) release(s *Service, _ *op.Result) {
	s.running.Go(func() {
		name := c.name()
		if node := s.keyNode(name.Key); node == s.self {
			s.keys.leave(c)
		} else if node != "" && !s.client.leaveWithUpdate(node, c) {
			s.leaveAt(node, leaveRequest{s.router.Partition(name), c})
		}
	})
}
