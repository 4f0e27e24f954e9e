package locktable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// TestWaitersModel runs random histories on one lock. Owners wait, disconnect, return, lock and
// unlock, while the log advances step by step and refuses or loses proposals. The table's
// invariants are checked after each step.
func TestWaitersModel(t *testing.T) {
	served, woken, lost, replaced := 0, 0, 0, 0
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := newGame(t, seed)
			for range 500 {
				g.step()
			}
			g.finish()
			served, woken, lost = served+g.served, woken+g.woken, lost+g.lost
			replaced += len(g.replacements)
		})
	}
	if served < 1000 || woken < 200 || lost < 100 || replaced < 200 {
		t.Errorf("%d calls served, %d with Replace, %d watches woken, %d proposals lost: the games are too quiet",
			served, replaced, woken, lost)
	}
}

type game struct {
	*harness
	r                   *rand.Rand
	faults              bool
	calls               []*attempt
	replacements        map[int64]bool // the tokens that calls with Replace have received
	served, woken, lost int
}

// attempt is a call that has not ended.
type attempt struct {
	*caller
	tick int  // when it began
	over bool // its context has ended
}

func newGame(t *testing.T, seed uint64) *game {
	g := &game{harness: newHarness(t), r: rand.New(rand.NewPCG(seed, 7)), faults: seed%2 == 1, replacements: map[int64]bool{}}
	g.onGrant = g.checkOrder
	return g
}

// ask returns a random request. Two of the owners send Replace, with 0 or with their latest token.
func (g *game) ask() *op.LockAcquire {
	owner := string(rune('a' + g.r.IntN(7)))
	o := exclusive(owner)
	switch g.r.IntN(6) {
	case 0, 1:
		o = shared(owner)
	case 2:
		o = permits(owner, 2)
	}
	o.Replace = owner <= "b"
	if o.Replace && g.r.IntN(3) == 0 {
		o.Token = g.grants[owner]
	}
	return o
}

func (g *game) step() {
	g.tick++
	switch n := g.r.IntN(100); {
	case n < 25:
		g.apply()
	case n < 50:
		g.deliver()
	case n < 65:
		g.call(g.ask())
	case n < 70:
		g.plain(g.ask())
	case n < 85:
		g.letGo(string(rune('a' + g.r.IntN(7))))
	case n < 93:
		g.endOne(g.r.IntN(2) == 0)
	case n < 97:
		g.pass(time.Duration(g.r.Int64N(int64(2 * time.Second))))
	case g.faults:
		g.fault()
	}
	g.collect()
	if l := g.w.queues[string(testLock)]; l != nil {
		g.checkQueue(l)
	}
}

// checkQueue checks that the waiters are what their states say, and that the queue is not stuck.
func (g *game) checkQueue(l *waitQueue) {
	serving := 0
	for owner, p := range l.byOwner {
		if p.state == removed || (p.state == attended) != (len(p.calls) > 0) || (p.element != nil) != (p.state == attended || p.state == detached) {
			g.t.Fatalf("the state of %s does not match its fields: %+v", owner, *p)
		}
		if p.state == served {
			serving++
		}
	}
	if serving != l.serving.holders {
		g.t.Fatalf("%d waiters are served, and the queue counts %d", serving, l.serving.holders)
	}
	if p := l.first(); p != nil && p.state == attended && serving == 0 && l.held.holders == 0 && p.since >= l.grantFrom {
		g.t.Fatalf("%s waits for a free lock", p.request.Owner)
	}
}

// call adds a write or a watch.
func (g *game) call(o *op.LockAcquire) {
	c := Call{Acquire: o, Watch: g.r.IntN(4) == 0}
	c.OneEntry = c.Watch && g.r.IntN(2) == 0
	if g.faults && g.r.IntN(2) == 0 {
		c.Waited = time.Duration(g.r.Int64N(int64(10 * time.Second))) // at the previous leader
	}
	g.calls = append(g.calls, &attempt{caller: g.add(c), tick: g.tick})
}

// letGo releases an owner's hold. A release is urgent, so it can overtake any proposal, and the grants
// that anticipate it can overtake the release.
func (g *game) letGo(owner string) {
	batch, at := fsm.RequestBatch{&op.LockRelease{Name: testLock, Owner: []byte(owner)}}, len(g.log)
	if g.r.IntN(2) == 0 {
		g.w.anticipate(batch)
	}
	if g.r.IntN(2) == 0 {
		at = g.r.IntN(len(g.log) + 1)
	}
	g.log = slices.Insert(g.log, at, loggedBatch{ops: batch, plain: true})
}

// endOne ends a call by timeout or cancellation.
func (g *game) endOne(gone bool) {
	for _, c := range g.calls {
		if !c.over && g.r.IntN(3) == 0 {
			c.over = true
			g.end(c.caller, gone)
			return
		}
	}
}

// fault injects a failure: it loses or rejects the oldest proposal, refuses proposals briefly, or
// loses and regains the leadership.
func (g *game) fault() {
	if g.r.IntN(10) == 0 {
		g.w.follow(proposal.ErrNotLeader)
		g.w.lead()
		return
	}
	if g.r.IntN(4) == 0 {
		g.refuse = proposal.ErrQueueFull
		g.deliver()
		g.apply()
		g.refuse = nil
		return
	}
	for i, u := range g.log {
		if u.plain || u.ended == nil {
			continue
		}
		g.log = slices.Delete(g.log, i, i+1)
		g.lost++
		switch g.r.IntN(3) {
		case 0:
			u.ended(nil, proposal.ErrUncertain)
		case 1:
			u.ended(nil, proposal.ErrNotLeader)
		default:
			rejected := make([]op.Result, len(u.ops))
			for k := range rejected {
				rejected[k] = op.Result{Status: op.Blocked, Intent: &op.Intent{}}
			}
			u.ended(rejected, nil)
		}
		return
	}
}

// collect receives the results of calls. The owner of a woken watch writes.
func (g *game) collect() {
	g.calls = slices.DeleteFunc(g.calls, func(c *attempt) bool {
		if len(c.outcome) == 0 {
			return false
		}
		switch e := <-c.outcome; {
		case !e.Done:
		case !c.Watch:
			g.served++
			g.checkReplacement(c.Acquire, e.Int)
		case e.Found:
			g.woken++
			g.plain(c.Acquire)
		}
		return true
	})
}

// checkReplacement checks that no two calls with Replace receive the same token.
func (g *game) checkReplacement(o *op.LockAcquire, token int64) {
	if !o.Replace {
		return
	}
	if g.replacements[token] {
		g.t.Fatalf("two calls of %s with Replace got the token %d", o.Owner, token)
	}
	g.replacements[token] = true
}

// checkOrder checks, in runs without faults, that a grant overtakes no waiter.
func (g *game) checkOrder(o op.Op, u *loggedBatch) {
	if g.faults {
		return // a lost proposal lets later waiters pass
	}
	if owner := g.overtaken(u); owner != "" {
		g.t.Fatalf("%s gets the lock before the earlier waiter %s", ownerOf(o), owner)
	}
}

// overtaken returns an owner that is still waiting although it should have come before this grant,
// or "".
func (g *game) overtaken(u *loggedBatch) string {
	for _, c := range g.calls {
		if p := c.waiter; p != nil && p.seq < u.position && !g.excused(c, u) {
			return string(p.request.Owner)
		}
	}
	return ""
}

// The order check detects a queue that is served from the back.
func TestOvertakingIsFound(t *testing.T) {
	for _, unfair := range []bool{false, true} {
		g := newGame(t, 0)
		var overtaken []string
		g.onGrant = func(o op.Op, u *loggedBatch) {
			if owner := g.overtaken(u); owner != "" {
				overtaken = append(overtaken, owner)
			}
		}
		g.lock(exclusive("a"))
		for _, owner := range []string{"b", "c", "d"} {
			g.tick++
			g.calls = append(g.calls, &attempt{caller: g.enter(exclusive(owner)), tick: g.tick})
		}
		if l := g.w.queues[string(testLock)]; unfair {
			l.waiting.MoveToFront(l.waiting.Back())
		}
		g.tick++
		g.letGo("a")
		g.drain()
		if found := len(overtaken) > 0; found != unfair {
			t.Errorf("unfair %v: overtaken %v", unfair, overtaken)
		}
	}
}

// excused reports whether a grant may overtake a waiter: its call came after the proposal, or it
// uses a different number of permits.
func (g *game) excused(c *attempt, u *loggedBatch) bool {
	t, _ := c.waiter.queue.expected()
	return t.clashes(c.Acquire) || c.tick > u.tick
}

// finish releases all holders until every waiter is served, and checks the remaining state.
func (g *game) finish() {
	g.refuse = nil
	for round := 0; ; round++ {
		g.rest()
		if len(g.calls) == 0 && g.holders() == "" {
			break
		}
		if round > 100 {
			g.t.Fatalf("%d calls wait for a lock that is held by %q", len(g.calls), g.holders())
		}
		state := g.state()
		if state == nil {
			g.t.Fatalf("%d calls wait for a free lock", len(g.calls))
		}
		for _, h := range state.Holds {
			g.letGo(string(h.Owner))
		}
	}
	g.pass(detachedTimeout)
	g.rest()
	g.pass(absentTimeout)
	g.wantEmpty()
}

// rest runs the log and the timers until nothing more happens.
func (g *game) rest() {
	for range 10 {
		g.drain()
		g.collect()
		g.drain()
		g.pass(detachedTimeout)
	}
}
