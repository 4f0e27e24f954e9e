package wait

import (
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/net/longpoll"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

const (
	// updateBatch is the maximum number of new waiters in one update.
	updateBatch = 256
	// updateDelay is how long a change that cannot affect the order of a key's waiters waits to share
	// an update.
	updateDelay = 5 * time.Millisecond
)

// client holds one subscription to each node at which this node has remote waiters.
//
// Invariant: the attempt of each remote waiter is withdrawn or finishes once, by the leader's result, by
// the request's context, by a change of leader, or by the loss of the subscription. Without the
// leader's result the outcome is uncertain if the waiter was sent.
type client struct {
	s        *Service
	longpoll *longpoll.Client

	mu     sync.Mutex // Guards byNode and the fields of the subscriptions and their waiters.
	byNode map[string]*subscription
}

// subscription holds the remote waiters at one node.
type subscription struct {
	*longpoll.Subscription
	c          *client
	lastNumber uint64
	waiters    map[uint64]*remoteWaiter
	unsent     []*remoteWaiter // In the order of their numbers.
	cancelled  []uint64        // The numbers of cancelled waiters that the leader must remove.
	left       []keyCondition  // The woken waiters that the leader must remove.
	delayed    *time.Timer     // Flushes after updateDelay. It is nil if no change waits for that.
	sending    bool            // Whether an update is in flight.
	// newest holds the last waiter that was added for each key, until its attempt ends.
	newest map[queueID]*keyCondition
}

// remoteWaiter is a local request that is queued at the partition's leader on another node.
type remoteWaiter struct {
	sub       *subscription
	number    uint64
	partition uint32
	request   *request
	state     remoteState
	unwatch   func() bool // Stops watching the request's context.
	unfollow  func() bool // Stops watching the partition's leader.
}

// remoteState is the state of a remoteWaiter. A result or the loss of the subscription removes the
// waiter in any state.
//
//	from    event                                    to
//	unsent  an update includes it                    sent
//	unsent  its attempt ends                         (removed)
//	sent    the update has not reached the leader    unsent
//	sent    its attempt ends without a result        abandoned
type remoteState uint8

const (
	unsent    remoteState = iota
	sent                  // The leader may have received it.
	abandoned             // Its attempt has finished, but the leader's result is outstanding.
)

func (w *remoteWaiter) stop() {
	w.unwatch()
	w.unfollow()
	if c, ok := w.request.condition.(*keyCondition); ok && w.sub.newest[c.id] == c {
		delete(w.sub.newest, c.id)
	}
}

// enqueue starts an attempt through the subscription to a node.
func (c *client) enqueue(node string, id uint32, r *request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sub := c.byNode[node]
	if sub == nil {
		sub = &subscription{Subscription: c.longpoll.Subscribe(node), c: c, waiters: map[uint64]*remoteWaiter{}}
		sub.newest = map[queueID]*keyCondition{}
		c.byNode[node] = sub
		c.s.running.Go(func() { sub.Run(c.s.ctx, sub) })
	}
	sub.lastNumber++
	w := &remoteWaiter{sub: sub, number: sub.lastNumber, partition: id, request: r}
	sub.waiters[w.number], r.remote = w, w
	sub.unsent = append(sub.unsent, w)
	w.unwatch = context.AfterFunc(r.ctx, func() { sub.contextDone(w) })
	w.unfollow = r.afterLeaderChange(id, node, func(cause error) { sub.abandon(w, cause) })
	if key, ok := r.condition.(*keyCondition); ok {
		earlier := sub.newest[key.id]
		sub.newest[key.id] = key
		if earlier != nil && earlier.ticket < key.ticket && len(sub.unsent) < updateBatch {
			sub.flushLater() // The update that removes the earlier waiter adds this one first.
			return
		}
	}
	sub.Flush()
}

// flushLater requires client.mu.
func (sub *subscription) flushLater() {
	if sub.delayed == nil {
		sub.delayed = time.AfterFunc(updateDelay, sub.Flush)
	}
}

// withdraw abandons the remote waiters of a command that has ended. Their requests get no outcome. If
// the leader wakes one before the next update, the waiter behind it is served a round trip later.
func (c *client) withdraw(requests []*request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range requests {
		w := r.remote
		if w != nil && w.sub.waiters[w.number] == w && w.state == sent {
			w.stop()
			w.state = abandoned
			w.sub.cancelled = append(w.sub.cancelled, w.number)
			w.sub.flushLater()
		}
	}
}

// updating reports whether an update is pending or in flight. It requires client.mu.
func (sub *subscription) updating() bool {
	return sub.sending || len(sub.unsent)+len(sub.cancelled)+len(sub.left) > 0
}

// leaveWithUpdate removes a woken waiter with the next update for a node, if one is pending or in flight.
// A separate call could overtake that update. It reports whether it has done so.
func (c *client) leaveWithUpdate(node string, woken *keyCondition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	sub := c.byNode[node]
	if sub == nil || !sub.updating() {
		return false
	}
	sub.left = append(sub.left, *woken)
	sub.Flush()
	return true
}

// Send sends one batch of new waiters, and all cancellations.
func (sub *subscription) Send(ctx context.Context, first bool) error {
	req := updateRequest{session: sub.ID, first: first}
	batch, send := sub.nextUpdate(&req)
	if !send {
		return nil
	}
	for _, w := range batch {
		r := w.request
		req.waiters = append(req.waiters, newWaiter{w.number, w.partition, remaining(r.ctx), r.seniority(), framedCondition{r.condition}})
	}
	s := sub.c.s
	_, err := updateMethod.Call(ctx, s.deps.Endpoint, sub.Server, s.router.AttemptTimeout(), req)
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	sub.sending = false
	if errors.Is(err, raftgroup.ErrUnreachable) {
		for _, w := range batch {
			if w.state == sent {
				w.state = unsent
			}
		}
	}
	return err
}

// nextUpdate moves the removals into req, and returns the waiters to add. send is false if there is no update.
func (sub *subscription) nextUpdate(req *updateRequest) (batch []*remoteWaiter, send bool) {
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	for ; len(sub.unsent) > 0 && len(batch) < updateBatch; sub.unsent = sub.unsent[1:] {
		if w := sub.unsent[0]; sub.waiters[w.number] == w {
			w.state = sent
			batch = append(batch, w)
		}
	}
	if len(sub.unsent) > 0 {
		sub.Flush()
	} else {
		sub.unsent = nil
	}
	req.cancelled, req.left = sub.cancelled, sub.left
	if sub.delayed != nil {
		sub.delayed.Stop()
	}
	sub.cancelled, sub.left, sub.delayed = nil, nil, nil
	sub.sending = req.first || len(batch)+len(req.cancelled)+len(req.left) > 0
	return batch, sub.sending
}

// Poll waits for results and delivers them. It ends a subscription that has no waiters.
func (sub *subscription) Poll(ctx context.Context, poll uint64) error {
	if sub.removeIfIdle() {
		return longpoll.ErrDone
	}
	s := sub.c.s
	req := pollRequest{session: sub.ID, poll: poll, timeout: waitSlice}
	results, err := pollMethod.Call(ctx, s.deps.Endpoint, sub.Server, waitSlice+s.router.AttemptTimeout(), req)
	for _, result := range results {
		if w := sub.take(result.number); w != nil {
			sub.deliver(w, result.encoded)
		}
	}
	return err
}

func (sub *subscription) removeIfIdle() bool {
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	if len(sub.waiters) > 0 || sub.updating() {
		return false
	}
	delete(sub.c.byNode, sub.Server)
	return true
}

// take removes a waiter and returns it, or nil if it is unknown.
func (sub *subscription) take(number uint64) *remoteWaiter {
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	w := sub.waiters[number]
	if w != nil {
		delete(sub.waiters, number)
		w.stop()
	}
	return w
}

// deliver finishes a waiter's attempt with the leader's result. The leader has already removed the
// waiter from the queue.
func (sub *subscription) deliver(w *remoteWaiter, encoded []byte) {
	r := w.request
	switch res, err := r.s.decodeResult(w.partition, sub.Server, encoded); {
	case w.state == abandoned:
		if isWakeUp(&res) {
			r.condition.release(r.s, &res)
		}
	case succeeded(&res, err) && !cancelled(r.ctx):
		r.then(op.Outcome{Result: res})
	default:
		r.finishAsync(r.answered(res, err))
	}
}

// contextDone handles the end of a request's context. The attempt finishes with the leader's result
// if that arrives in time, because a wake-up may be in flight.
func (sub *subscription) contextDone(w *remoteWaiter) {
	r := w.request
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	switch {
	case sub.waiters[w.number] != w || w.state == abandoned:
	case w.state == unsent:
		sub.abandonLocked(w, r.ctx.Err())
	default:
		if endedEarly(r.ctx) {
			sub.cancelLocked(w)
		}
		time.AfterFunc(r.resultTimeout(), func() { sub.abandon(w, r.ctx.Err()) })
	}
}

// abandon finishes a waiter's attempt without a result, unless it has finished. A waiter that was
// sent stays in the subscription until its result arrives, so that a late success can be released.
func (sub *subscription) abandon(w *remoteWaiter, cause error) {
	sub.c.mu.Lock()
	defer sub.c.mu.Unlock()
	if sub.waiters[w.number] == w && w.state != abandoned {
		sub.abandonLocked(w, cause)
	}
}

func (sub *subscription) abandonLocked(w *remoteWaiter, cause error) {
	w.stop()
	w.request.finishAsync(unanswered(cause, w.state == sent))
	if w.state == unsent {
		delete(sub.waiters, w.number)
		return
	}
	w.state = abandoned
	sub.cancelLocked(w)
}

func (sub *subscription) cancelLocked(w *remoteWaiter) {
	sub.cancelled = append(sub.cancelled, w.number)
	sub.Flush()
}

// OnLost makes the requests of all waiters retry.
func (sub *subscription) OnLost(err error, _ bool) {
	sub.c.mu.Lock()
	waiters := sub.waiters
	sub.waiters, sub.newest = nil, nil
	if sub.c.byNode[sub.Server] == sub {
		delete(sub.c.byNode, sub.Server)
	}
	sub.c.mu.Unlock()
	for _, w := range waiters {
		w.stop()
		if w.state == abandoned {
			continue
		}
		sub.c.s.router.ForgetHint(w.partition, sub.Server)
		w.request.finishAsync(unanswered(err, w.state == sent))
	}
}
