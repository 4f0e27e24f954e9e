package locktable

import (
	"fmt"
	"maps"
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
	served, returned, lost, replaced := 0, 0, 0, 0
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := newGame(t, seed)
			for range 400 {
				g.step()
			}
			g.finish()
			served, returned, lost = served+g.served, returned+g.returned, lost+g.lost
			replaced += len(g.replacements)
		})
	}
	if served < 1000 || returned < 50 || lost < 200 || replaced < 200 {
		t.Errorf("%d calls served, %d with Replace, %d grants given back, %d proposals lost: the games are too quiet",
			served, replaced, returned, lost)
	}
}

type game struct {
	*harness
	r        *rand.Rand
	faults   bool
	calls    map[*caller]*call
	notified map[string]bool // owners that received a grant and have not released it
	// owners whose hold was renewed after their client had gone, so it cannot be released
	unknown                map[string]bool
	replacements           map[int64]bool // the tokens that calls with Replace have received
	served, returned, lost int
}

// call is a call that has not ended.
type call struct {
	owner  string
	number uint64 // its waiter's seq
	tick   int    // when it began
	gone   bool   // the client has gone, so a grant must be released
	over   bool   // the call has timed out
}

func newGame(t *testing.T, seed uint64) *game {
	g := &game{harness: newHarness(t), r: rand.New(rand.NewPCG(seed, 7)), faults: seed%2 == 1, calls: map[*caller]*call{}, notified: map[string]bool{}, unknown: map[string]bool{}}
	g.onGrant = g.checkOrder
	g.replacements = map[int64]bool{}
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
		g.hold(g.ask())
	case n < 85:
		g.letGo(string(rune('a' + g.r.IntN(7))))
	case n < 93:
		g.end(g.r.IntN(2) == 0)
	case n < 97:
		g.pass(time.Duration(g.r.Int64N(int64(2 * time.Second))))
	case g.faults:
		g.fault()
	}
	g.collect()
	if l := g.w.queues[string(testLock)]; l != nil {
		for owner, p := range l.byOwner {
			if !consistent(p) {
				g.t.Fatalf("the state of %s does not match its fields: %+v", owner, *p)
			}
		}
	}
}

// consistent reports whether a waiter in the table is what its state says.
func consistent(p *waiter) bool {
	return p.state <= absent &&
		(p.state == attended) == (len(p.callers) > 0) &&
		(p.state == unclaimed) == (p.granted != nil) &&
		(p.element == nil || p.state.hasPosition() && p.grant == noGrant) &&
		(p.element != nil || !p.state.hasPosition() || p.inFlight > 0) &&
		(p.state != departed || p.inFlight > 0) &&
		(p.state != absent || p.inFlight == 0)
}

func (g *game) call(o *op.LockAcquire) {
	c, waited := &caller{end: make(chan waitResult, 1)}, time.Duration(0)
	if g.faults && g.r.IntN(2) == 0 {
		waited = time.Duration(g.r.Int64N(int64(10 * time.Second))) // at the previous leader
	}
	if err := g.w.addCaller(o, waited, c); err != nil {
		g.t.Fatal(err)
	}
	g.calls[c] = &call{owner: string(o.Owner), number: c.waiter.seq, tick: g.tick}
}

// hold locks without waiting.
func (g *game) hold(o *op.LockAcquire) {
	batch, _ := g.w.preventOvertaking(fsm.RequestBatch{o})
	g.log = append(g.log, loggedBatch{ops: batch, plain: true, seen: g.w.lastSeq, tick: g.tick, ended: func(results []op.Result, err error) {
		if err == nil && results[0].Done {
			g.notified[string(o.Owner)] = true
		}
	}})
}

// letGo releases an owner's hold. A release is urgent, so it can overtake any proposal, and the grants
// that anticipate it can overtake the release.
func (g *game) letGo(owner string) {
	delete(g.notified, owner)
	batch, at := fsm.RequestBatch{&op.LockRelease{Name: testLock, Owner: []byte(owner)}}, len(g.log)
	if g.r.IntN(2) == 0 {
		g.w.anticipate(batch)
	}
	if g.r.IntN(2) == 0 {
		at = g.r.IntN(len(g.log) + 1)
	}
	g.log = slices.Insert(g.log, at, loggedBatch{ops: batch, plain: true})
}

// end ends a call by timeout or cancellation.
func (g *game) end(gone bool) {
	for _, c := range slices.SortedFunc(maps.Keys(g.calls), func(a, b *caller) int { return int(a.waiter.seq) - int(b.waiter.seq) }) {
		if k := g.calls[c]; !k.over && g.r.IntN(3) == 0 {
			k.over, k.gone = true, gone
			g.w.leave(c, gone)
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
		g.kept = true // detached waiters find their grants at the next leader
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

// collect receives the results of calls, as Wait does.
func (g *game) collect() {
	for c, k := range g.calls {
		select {
		case e := <-c.end:
			delete(g.calls, c)
			if !e.result.Done {
				continue
			}
			g.served++
			g.checkReplacement(c, e.result.Int)
			if !k.gone {
				g.notified[k.owner] = true
			} else if e.result.Found {
				g.unknown[k.owner] = true
			} else if e.alone {
				g.returned++
				g.log = append(g.log, loggedBatch{ops: fsm.RequestBatch{op.ReleaseGrant(&c.waiter.request, &e.result, op.Newest)}, plain: true})
			}
		default:
		}
	}
}

// checkReplacement checks that no two calls with Replace receive the same token.
func (g *game) checkReplacement(c *caller, token int64) {
	if !c.waiter.request.Replace {
		return
	}
	if g.replacements[token] {
		g.t.Fatalf("two calls of %s with Replace got the token %d", c.waiter.request.Owner, token)
	}
	g.replacements[token] = true
}

// checkOrder checks, in runs without faults, that a grant overtakes no waiter.
func (g *game) checkOrder(o op.Op, u *loggedBatch) {
	if g.faults {
		return // a lost proposal lets later waiters pass
	}
	if owner := g.overtaken(o, u); owner != "" {
		g.t.Fatalf("%s gets the lock before the earlier waiter %s", ownerOf(o), owner)
	}
}

// overtaken returns an owner that is still waiting although it should have come before this grant,
// or "".
func (g *game) overtaken(o op.Op, u *loggedBatch) string {
	requestID := u.seen + 1
	if !u.plain {
		for c, k := range g.calls {
			if k.owner == ownerOf(o) {
				requestID = min(requestID, c.waiter.seq)
			}
		}
		if requestID > u.seen {
			return "" // its caller is gone
		}
	}
	for c, k := range g.calls {
		p := c.waiter
		if k.number < requestID && !k.over && p.element != nil && p.state == attended && !g.excused(k, p, u) {
			return k.owner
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
			if owner := g.overtaken(o, u); owner != "" {
				overtaken = append(overtaken, owner)
			}
		}
		g.lock(exclusive("a"))
		for _, owner := range []string{"b", "c", "d"} {
			g.tick++
			g.call(exclusive(owner))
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
func (g *game) excused(k *call, p *waiter, u *loggedBatch) bool {
	t, _ := p.queue.expected()
	return t.clashes(&p.request) || k.tick > u.tick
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
			// A grant may stay undelivered only if its owner got ErrUncertain.
			if !g.notified[string(h.Owner)] && !g.unknown[string(h.Owner)] && g.lost == 0 && !g.kept {
				g.t.Fatalf("%s holds the lock but never received the grant", h.Owner)
			}
			g.letGo(string(h.Owner))
		}
	}
	g.pass(detachGrace)
	g.rest()
	g.pass(absenceGrace)
	g.wantEmpty()
}

// rest runs the log and the timers until nothing more happens.
func (g *game) rest() {
	for range 10 {
		g.drain()
		g.collect()
		g.drain()
		g.pass(detachGrace)
	}
}
