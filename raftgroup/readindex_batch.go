package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/yield"
)

// promptTime is the response time within which a voter counts as responsive and is probed first.
const promptTime = 5 * time.Millisecond

// readBatcher batches the term queries of all groups by peer. One message at a time is in flight to
// a near peer, and all queries that arrive meanwhile share the next one. Messages to a distant peer
// overlap. A query always joins an unsent batch, so its answer is computed after the read began.
type readBatcher struct {
	ctx     context.Context
	timeout time.Duration
	ask     func(ctx context.Context, addr string, queries []termQuery) ([]bool, error)
	spacing func(addr string) time.Duration // see mux.spacing
	running sync.WaitGroup

	mu     sync.Mutex
	peers  map[string]*peerReads
	slow   map[string]bool // peers whose last response took longer than promptTime
	closed bool
}

// peerReads is guarded by readBatcher.mu. It exists only while it has senders.
type peerReads struct {
	next    *readBatch // nil if no query waits
	sent    time.Time  // when the latest message was sent
	senders int        // goroutines in run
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

	mu        sync.Mutex // guards listeners and the closing of done
	listeners []batchListener
}

// batchListener is a reader that waits for the first of several batches.
type batchListener struct {
	ended chan<- int
	id    int
}

func newReadBatch() *readBatch {
	r := &readBatch{slots: map[termQuery]int{}, done: make(chan struct{}), prompt: make(chan struct{})}
	r.late = time.AfterFunc(promptTime, r.closePrompt)
	return r
}

func (r *readBatch) closePrompt() { r.promptOnce.Do(func() { close(r.prompt) }) }

// end completes the batch, with or without answers.
func (r *readBatch) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.done)
	r.late.Stop()
	r.closePrompt()
	for _, l := range r.listeners {
		l.ended <- l.id
	}
}

// notify sends id to ended when the batch is complete. The channel must have room for it.
func (r *readBatch) notify(ended chan<- int, id int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.done:
		ended <- id
	default:
		r.listeners = append(r.listeners, batchListener{ended, id})
	}
}

func newReadBatcher(ctx context.Context, timeout time.Duration, h *Host) *readBatcher {
	return &readBatcher{ctx: ctx, timeout: timeout, ask: h.askVoter, spacing: h.mux.spacing, peers: map[string]*peerReads{}, slow: map[string]bool{}}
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
	}
	if p.next == nil {
		p.next = newReadBatch()
		r.addSender(addr, p)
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

// addSender starts a sender for a new batch, unless the batch must wait for a message in flight. It
// requires r.mu.
func (r *readBatcher) addSender(addr string, p *peerReads) {
	var wait time.Duration
	if p.senders > 0 {
		spacing := r.spacing(addr)
		if spacing == 0 || p.senders == InFlightMax {
			return
		}
		wait = spacing - time.Since(p.sent)
	}
	p.senders++
	r.running.Go(func() {
		if wait > 0 {
			clock.Pause(r.ctx, wait)
		}
		r.run(addr, p)
	})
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
		began := time.Now()
		next.answers = r.send(addr, next.queries)
		r.recordLatency(addr, next.answers != nil && time.Since(began) < promptTime)
		next.end()
		next.yieldToReaders()
	}
}

// recordLatency records whether a peer answered promptly.
func (r *readBatcher) recordLatency(addr string, prompt bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if prompt {
		delete(r.slow, addr)
	} else {
		r.slow[addr] = true
	}
}

// take returns the batch to send. If there is none, it returns nil and the sender ends.
func (r *readBatcher) take(addr string, p *peerReads) *readBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := p.next
	if next != nil {
		p.next, p.sent = nil, time.Now()
	} else if p.senders--; p.senders == 0 {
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
