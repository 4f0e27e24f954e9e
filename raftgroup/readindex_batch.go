package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/yield"
)

// promptTime is the response time within which a voter counts as responsive and is probed first.
const promptTime = 5 * time.Millisecond

// readBatcher batches the term queries of all groups by peer. At most one message is in flight to a
// peer, and all queries that arrive meanwhile share the next one. A query therefore always joins an
// unsent batch, so its answer is computed after the read began.
type readBatcher struct {
	ctx     context.Context
	timeout time.Duration
	ask     func(ctx context.Context, addr string, queries []termQuery) ([]bool, error)
	running sync.WaitGroup

	mu     sync.Mutex
	peers  map[string]*peerReads
	slow   map[string]bool // peers whose last response took longer than promptTime
	closed bool
}

// peerReads is guarded by readBatcher.mu. It exists only while a message is in flight.
type peerReads struct {
	next *readBatch // nil if no query waits
	sent time.Time  // when the message in flight was sent
}

// readBatch is one message. readBatcher.mu guards its queries until it is sent. The answers are set
// before done is closed.
type readBatch struct {
	queries []termQuery
	slots   map[termQuery]int
	joined  int
	answers []bool // nil if the call failed
	done    chan struct{}
	// prompt is closed with done or after promptTime, whichever is first, so that readers need no
	// timers of their own.
	prompt     chan struct{}
	late       *time.Timer // closes prompt
	promptOnce sync.Once
}

func newReadBatch() *readBatch {
	r := &readBatch{slots: map[termQuery]int{}, done: make(chan struct{}), prompt: make(chan struct{})}
	r.late = time.AfterFunc(promptTime, r.closePrompt)
	return r
}

func (r *readBatch) closePrompt() { r.promptOnce.Do(func() { close(r.prompt) }) }

// end completes the batch, with or without answers.
func (r *readBatch) end() {
	close(r.done)
	r.late.Stop()
	r.closePrompt()
}

func newReadBatcher(ctx context.Context, timeout time.Duration, ask func(context.Context, string, []termQuery) ([]bool, error)) *readBatcher {
	return &readBatcher{ctx: ctx, timeout: timeout, ask: ask, peers: map[string]*peerReads{}, slow: map[string]bool{}}
}

// prompt reports whether a peer answered its last message promptly and is not late with the current
// one.
func (r *readBatcher) prompt(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[addr]
	return !r.slow[addr] && (p == nil || time.Since(p.sent) < promptTime)
}

// join adds a query to the next batch for a peer. It returns the batch and the query's slot.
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

// yieldToReaders yields after a shared batch, so that its readers can finish and their clients'
// next reads share the next batch. More than readYields yields save no further CPU. On a busy node
// readYieldTime ends it early.
func (r *readBatch) yieldToReaders() {
	if r.joined < 2 {
		return
	}
	yield.TimesWithin(readYields, readYieldTime)
}

const (
	readYields    = 6
	readYieldTime = 300 * time.Microsecond
)

// run sends batches to a peer until no query waits.
func (r *readBatcher) run(addr string, p *peerReads) {
	for next := r.take(addr, p); next != nil; next = r.take(addr, p) {
		next.answers = r.send(addr, next.queries)
		r.recordLatency(addr, p, next.answers != nil)
		next.end()
		next.yieldToReaders()
	}
}

// recordLatency records whether a peer answered promptly.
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

// ok returns the answer in a slot of a completed batch.
func (r *readBatch) ok(slot int) bool { return r.answers != nil && r.answers[slot] }

// close waits for the goroutines. The context must have ended. Later batches get no answers.
func (r *readBatcher) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.running.Wait()
}
