package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/yield"
)

// promptTime is how soon a voter answers that is asked before others.
const promptTime = 5 * time.Millisecond

// rounds confirms terms with peers. At most one question is on its way to a peer; all that wait meanwhile, of all groups, share
// the next one. So whoever joins a round joins one that was not yet sent, and its answer was made after that.
type rounds struct {
	ctx     context.Context
	timeout time.Duration
	ask     func(ctx context.Context, addr string, queries []termQuery) ([]bool, error)
	running sync.WaitGroup

	mu     sync.Mutex
	peers  map[string]*peerRounds
	slow   map[string]bool // who did not answer the last question within promptTime
	closed bool
}

// peerRounds is under rounds.mu. An entry is there only while a question is on its way.
type peerRounds struct {
	next *round    // nil: nobody waits
	sent time.Time // the question on its way
}

// round is one message. Its slots are under rounds.mu until it is sent; answers are set before done is closed.
type round struct {
	queries []termQuery
	slots   map[termQuery]int
	joined  int
	answers []bool // nil: no answer
	done    chan struct{}
	prompt  chan struct{} // closed when done is, or when that takes longer than promptTime: nobody needs a timer of his own
	late    *time.Timer   // closes prompt
	told    sync.Once
}

func newRound() *round {
	r := &round{slots: map[termQuery]int{}, done: make(chan struct{}), prompt: make(chan struct{})}
	r.late = time.AfterFunc(promptTime, r.tell)
	return r
}

func (r *round) tell() { r.told.Do(func() { close(r.prompt) }) }

// end says that there are answers, or that there will be none.
func (r *round) end() {
	close(r.done)
	r.late.Stop()
	r.tell()
}

func newRounds(ctx context.Context, timeout time.Duration, ask func(context.Context, string, []termQuery) ([]bool, error)) *rounds {
	return &rounds{ctx: ctx, timeout: timeout, ask: ask, peers: map[string]*peerRounds{}, slow: map[string]bool{}}
}

// prompt tells whether a peer answered its last question at once, and does not keep the one on its way waiting.
func (r *rounds) prompt(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[addr]
	return !r.slow[addr] && (p == nil || time.Since(p.sent) < promptTime)
}

// join adds a query to the next round to a peer and returns it with the query's slot.
func (r *rounds) join(addr string, q termQuery) (*round, int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[addr]
	switch {
	case r.closed:
		p = &peerRounds{next: newRound()}
		p.next.end()
	case p == nil:
		p = &peerRounds{sent: time.Now()}
		r.peers[addr] = p
		r.running.Go(func() { r.run(addr, p) })
	}
	if p.next == nil {
		p.next = newRound()
	}
	p.next.joined++
	slot, ok := p.next.slots[q]
	if !ok {
		slot = len(p.next.queries)
		p.next.queries = append(p.next.queries, q)
		p.next.slots[q] = slot
	}
	return p.next, slot
}

// gather leaves up to roundTurns turns on the processor to others after a round that several have shared: they finish, and what their clients
// ask next shares another one. Measured with 50 readers on three nodes and 2 cores: a tenth less CPU for a read than without it, and no less
// with 12 or 24 turns. Where many want the processor, gatherTime ends it.
func (r *round) gather() {
	if r.joined < 2 {
		return
	}
	yield.LeaveWithin(roundTurns, gatherTime)
}

const (
	roundTurns = 6
	gatherTime = 300 * time.Microsecond
)

// run sends rounds to a peer as long as someone waits.
func (r *rounds) run(addr string, p *peerRounds) {
	for next := r.take(addr, p); next != nil; next = r.take(addr, p) {
		next.answers = r.send(addr, next.queries)
		r.judge(addr, p, next.answers != nil)
		next.end()
		next.gather()
	}
}

// judge notes whether a peer was prompt.
func (r *rounds) judge(addr string, p *peerRounds, answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if answered && time.Since(p.sent) < promptTime {
		delete(r.slow, addr)
	} else {
		r.slow[addr] = true
	}
}

func (r *rounds) take(addr string, p *peerRounds) *round {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := p.next
	p.next, p.sent = nil, time.Now()
	if next == nil {
		delete(r.peers, addr)
	}
	return next
}

func (r *rounds) send(addr string, queries []termQuery) []bool {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	answers, err := r.ask(ctx, addr, queries)
	if err != nil || len(answers) != len(queries) {
		return nil
	}
	return answers
}

// ok tells the answer in a slot of a round that is done.
func (r *round) ok(slot int) bool { return r.answers != nil && r.answers[slot] }

// close waits for the goroutines; ctx must have ended. Rounds get no answers any more.
func (r *rounds) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.running.Wait()
}
