package daemon

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"kahuna/internal/redis/resp"
)

// optionWaiter is an owner in the queue of a lock. Its calls have the same mode, lease and REPLACE.
type optionWaiter struct {
	request *request  // of its first call
	since   time.Time // determines its position
	calls   []*waitingCall
	// keptUntil is when a waiter without calls stops blocking those behind it.
	keptUntil time.Time
}

// waitingCall is a LOCK with WAIT on a connection of its own.
type waitingCall struct {
	request  *request
	client   *pipeClient
	deadline time.Time
	done     chan struct{}
	reply    *resp.Reply // set before done is closed, like replied
	replied  time.Time
}

func (g *optionGame) waiterOf(lock, owner string) *optionWaiter {
	for _, w := range g.queues[lock] {
		if w.request.args["owner"] == owner {
			return w
		}
	}
	return nil
}

func (g *optionGame) anyWaiter() bool {
	return slices.ContainsFunc(optionLocks, func(name string) bool { return len(g.queues[name]) > 0 })
}

// wait sends a LOCK with WAIT. A third of them are by an owner that is already waiting, and most of
// those repeat its request.
func (g *optionGame) wait() {
	f := g.decks["waiting lock"].deal(g.rand)
	name := oneOf(g, optionLocks...)
	given := map[string]string{"name": name}
	if queue := g.queues[name]; len(queue) > 0 && g.rand.IntN(3) == 0 {
		earlier := oneOf(g, queue...).request
		given["owner"] = earlier.args["owner"]
		if g.rand.IntN(4) > 0 {
			f, given = earlier.form, maps.Clone(earlier.args)
			delete(given, "ttl-milliseconds")
			delete(given, "wait-milliseconds")
		}
	}
	r := g.newRequest(f, given)
	if r.has("LEASE") && g.waiterOf(name, r.args["owner"]) != nil && g.model.refusal(r, true) != "nil" {
		return // It may end before it reaches the queue, and so may or may not replace the owner's wait.
	}
	g.record("waiting", r)
	c := &waitingCall{request: r, client: g.dial(), deadline: time.Now().Add(r.millis("wait-milliseconds")), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.reply = c.client.try(r.line)[0]
		c.replied = time.Now()
	}()
	if g.model.refusal(r, true) == leaseEnded {
		g.expect(c, leaseEnded)
		return
	}
	if g.model.otherHolder(r) {
		g.expect(c, anotherHolder)
		return
	}
	w := g.waiterOf(name, r.args["owner"])
	if w != nil && sameRequest(w.request, r) {
		w.calls = append(w.calls, c)
		g.count["joined calls"]++
		return
	}
	if w != nil { // The queue advances before the new request enters it.
		g.dismiss(w, "nil")
		g.serveQueues()
	}
	g.enqueue(r).calls = []*waitingCall{c}
}

// enqueue adds a waiter without calls to the model.
func (g *optionGame) enqueue(r *request) *optionWaiter {
	w := &optionWaiter{request: r, since: time.Now()}
	if r.has("WAIT") && r.has("WAITED") {
		w.since = w.since.Add(-r.millis("milliseconds"))
	}
	name := r.args["name"]
	g.queues[name] = append(g.queues[name], w)
	slices.SortStableFunc(g.queues[name], func(a, b *optionWaiter) int { return a.since.Compare(b.since) })
	return w
}

// endWait handles a waiter whose last call has timed out.
func (g *optionGame) endWait(w *optionWaiter, last *request, at time.Time) {
	if !last.has("KEEP") {
		g.dismiss(w, "")
		return
	}
	w.keptUntil = at.Add(time.Second)
	g.count["kept positions"]++
}

func sameRequest(a, b *request) bool {
	describe := func(r *request) string {
		shared, permits := r.mode()
		return fmt.Sprint(shared, permits, r.number("id"), r.has("REPLACE"), r.number("token"))
	}
	return describe(a) == describe(b)
}

// await returns the reply to a call that must be about to end.
func (g *optionGame) await(c *waitingCall) *resp.Reply {
	defer c.client.Close()
	select {
	case <-c.done:
	case <-time.After(optionLateness):
		g.fail("a waiting LOCK got no reply")
	}
	return c.reply
}

func (g *optionGame) expect(c *waitingCall, prediction string) {
	g.compare("a waiting LOCK", prediction, g.await(c))
}

// dismiss removes a waiter from its queue, and expects a reply to its remaining calls.
func (g *optionGame) dismiss(w *optionWaiter, prediction string) {
	name := w.request.args["name"]
	g.queues[name] = slices.DeleteFunc(g.queues[name], func(other *optionWaiter) bool { return other == w })
	for _, c := range w.calls {
		g.expect(c, prediction)
	}
	g.left[w.request.args["owner"]] = true
}

// hangUp closes the connections of a waiter.
func (g *optionGame) hangUp(w *optionWaiter) {
	for _, c := range w.calls {
		c.client.Close()
		<-c.done
	}
	w.calls = nil
	g.dismiss(w, "")
}

// hangUpAll empties the queues from the back, so that no waiter gets a lock.
func (g *optionGame) hangUpAll() {
	for _, name := range optionLocks {
		for _, w := range slices.Backward(slices.Clone(g.queues[name])) {
			if len(w.calls) > 0 {
				g.hangUp(w)
				time.Sleep(optionPause)
			}
		}
	}
}

// serveQueues ends the calls that can no longer wait, in the order of their queues.
func (g *optionGame) serveQueues() {
	for _, name := range optionLocks {
		for _, w := range slices.Clone(g.queues[name]) {
			if len(w.calls) > 0 && g.model.refusal(w.request, true) == leaseEnded {
				g.dismiss(w, leaseEnded)
				g.count["waits that a lease has ended"]++
			}
		}
		for served := true; served; {
			served = g.serveNext(name)
		}
	}
}

// grantedFirst returns the waiter with the lowest token among those at the front of a queue that have one. Waiters
// that get the lock together can do so in any order.
func (g *optionGame) grantedFirst(queue []*optionWaiter) *optionWaiter {
	first, lowest := queue[0], int64(math.MaxInt64)
	for _, c := range first.calls {
		g.await(c)
	}
	time.Sleep(optionPause)
	for _, w := range queue {
		var token int64
		for _, c := range w.calls {
			select {
			case <-c.done:
				token = max(token, c.reply.Int)
			default:
			}
		}
		if token == 0 || g.model.refusal(w.request, false) != "" {
			break
		}
		if token < lowest {
			first, lowest = w, token
		}
	}
	return first
}

// serveNext ends the calls of the first waiter that the lock does not block, and reports whether there is one.
func (g *optionGame) serveNext(name string) bool {
	for i, w := range g.queues[name] {
		prediction := g.model.refusal(w.request, i > 0)
		if prediction == "nil" || len(w.calls) == 0 {
			continue
		}
		if k := slices.IndexFunc(w.calls, func(c *waitingCall) bool { return g.model.otherHolder(c.request) }); k >= 0 {
			g.expect(w.calls[k], anotherHolder) // The lease was adopted during the wait.
			w.calls = slices.Delete(w.calls, k, k+1)
			if len(w.calls) == 0 {
				g.dismiss(w, "")
			}
			return true
		}
		if prediction == "" {
			w = g.grantedFirst(g.queues[name][i:])
			granted := max(0, slices.IndexFunc(w.calls, func(c *waitingCall) bool { return g.await(c).Err() == "" }))
			first := w.calls[granted]
			got, request := first.reply, first.request
			for _, c := range w.calls { // Without REPLACE each call acquires the lock, and the longest TTL counts.
				if !request.has("REPLACE") && c.request.number("ttl-milliseconds") > request.number("ttl-milliseconds") {
					request = c.request
				}
			}
			prediction = g.model.apply(request, circumstances{now: first.replied}, got)
			g.compare(w.request.line, prediction, got)
			g.count["grants to waiters"]++
			w.calls = slices.Delete(w.calls, granted, granted+1)
			if w.request.has("REPLACE") {
				prediction = "!already holds"
				g.count["joined calls with REPLACE"] += len(w.calls)
			}
		}
		g.dismiss(w, prediction)
		return true
	}
	return false
}
