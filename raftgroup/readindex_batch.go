package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/yield"
)

// promptTime is how soon a voter answers that is asked before others.
const promptTime = 5 * time.Millisecond

// readBatcher confirms terms with peers. At most one question is on its way to a peer; all that wait meanwhile, of all groups, share
// the next one. So whoever joins a round joins one that was not yet sent, and its answer was made after that.
type readBatcher struct {
	ctx     context.Context
	timeout time.Duration
	ask     func(ctx context.Context, addr string, queries []termQuery) ([]bool, error)
	running sync.WaitGroup

	mu     sync.Mutex
	peers  map[string]*peerReads
	slow   map[string]bool // who did not answer the last question within promptTime
	closed bool
}

// peerReads is under rounds.mu. An entry is there only while a question is on its way.
type peerReads struct {
	next *readBatch // nil: nobody waits
	sent time.Time  // the question on its way
}

// readBatch is one message. Its slots are under rounds.mu until it is sent; answers are set before done is closed.
type readBatch struct {
	queries    []termQuery
	slots      map[termQuery]int
	joined     int
	answers    []bool // nil: no answer
	done       chan struct{}
	prompt     chan struct{} // closed when done is, or when that takes longer than promptTime: nobody needs a timer of his own
	late       *time.Timer   // closes prompt
	promptOnce sync.Once
}

func newReadBatch() *readBatch {
	r := &readBatch{slots: map[termQuery]int{}, done: make(chan struct{}), prompt: make(chan struct{})}
	r.late = time.AfterFunc(promptTime, r.closePrompt)
	return r
}

func (r *readBatch) closePrompt() { r.promptOnce.Do(func() { close(r.prompt) }) }

// end says that there are answers, or that there will be none.
func (r *readBatch) end() {
	close(r.done)
	r.late.Stop()
	r.closePrompt()
}

func newReadBatcher(ctx context.Context, timeout time.Duration, ask func(context.Context, string, []termQuery) ([]bool, error)) *readBatcher {
	return &readBatcher{ctx: ctx, timeout: timeout, ask: ask, peers: map[string]*peerReads{}, slow: map[string]bool{}}
}

// prompt tells whether a peer answered its last question at once, and does not keep the one on its way waiting.
func (r *readBatcher) prompt(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[addr]
	return !r.slow[addr] && (p == nil || time.Since(p.sent) < promptTime)
}

// join adds a query to the next round to a peer and returns it with the query's slot.
func (r *readBatcher) join(addr string, q termQuery) (*readBatch, int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[addr]
	switch {
	case r.closed:
		p = &peerReads{next: newReadBatch()}
		p.next.end()
	case p == nil:
		p = &peerReads{sent: time.Now()}
		r.peers[addr] = p
		r.running.Go(func() { r.run(addr, p) })
	}
	if p.next == nil {
		p.next = newReadBatch()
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

// yieldToReaders leaves up to roundTurns turns on the processor to others after a round that several have shared: they finish, and what their clients
// ask next shares another one. Measured with 50 readers on three nodes and 2 cores: a tenth less CPU for a read than without it, and no less
// with 12 or 24 turns. Where many want the processor, gatherTime ends it.
func (r *readBatch) yieldToReaders() {
	if r.joined < 2 {
		return
	}
	yield.LeaveWithin(readYields, readYieldTime)
}

const (
	readYields    = 6
	readYieldTime = 300 * time.Microsecond
)

// run sends rounds to a peer as long as someone waits.
func (r *readBatcher) run(addr string, p *peerReads) {
	for next := r.take(addr, p); next != nil; next = r.take(addr, p) {
		next.answers = r.send(addr, next.queries)
		r.recordLatency(addr, p, next.answers != nil)
		next.end()
		next.yieldToReaders()
	}
}

// recordLatency notes whether a peer was prompt.
func (r *readBatcher) recordLatency(addr string, p *peerReads, answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if answered && time.Since(p.sent) < promptTime {
		delete(r.slow, addr)
	} else {
		r.slow[addr] = true
	}
}

func (r *readBatcher) take(addr string, p *peerReads) *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := p.next
	p.next, p.sent = nil, time.Now()
	if next == nil {
		delete(r.peers, addr)
	}
	return next
}

func (r *readBatcher) send(addr string, queries []termQuery) []bool {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	answers, err := r.ask(ctx, addr, queries)
	if err != nil || len(answers) != len(queries) {
		return nil
	}
	return answers
}

// ok tells the answer in a slot of a round that is done.
func (r *readBatch) ok(slot int) bool { return r.answers != nil && r.answers[slot] }

// close waits for the goroutines; ctx must have ended. Rounds get no answers any more.
func (r *readBatcher) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.running.Wait()
}
