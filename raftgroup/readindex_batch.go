package raftgroup

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/yield"
)

// promptTime is the response time within which a voter counts as responsive and is probed first.
const promptTime = 5 * time.Millisecond

// readBatcher batches the term queries of all groups by peer. One message at a time is in flight to
// a near peer, and all queries that arrive meanwhile share the next one. Messages to a distant peer
// overlap. A query always joins an unsent batch, so its answer is computed after the read began.
type readBatcher struct {
	host    *Host
	running *workerpool.Pool[func()]

	mu    sync.Mutex
	peers map[string]*peerReads
	slow  map[string]bool // peers whose last response took longer than promptTime
}

// peerReads is guarded by readBatcher.mu. It exists only while it has senders.
type peerReads struct {
	next    *readBatch // nil if no query waits
	sent    time.Time  // when the latest message was sent
	senders int        // goroutines in run
}

// readBatch is one message. readBatcher.mu guards it. No probe joins it after it is sent.
type readBatch struct {
	queries []termQuery
	slots   map[termQuery]int
	probes  []probe
	// timer sets late after promptTime, so that readers need no timers of their own.
	timer *time.Timer
	late  bool
}

// probe is a reader that waits for the answer to the query in a slot of a batch. It receives at most
// one probeLate and exactly one other result. Its channel must have room for both.
type probe struct {
	slot    int
	results chan<- probeResult
}

type probeResult byte

const (
	probeFailed probeResult = iota // the voter did not confirm, or the call failed
	probeConfirmed
	probeLate // the voter has not answered within promptTime
)

// askPrompt probes the needed number of responsive voters and returns the others. It probes all voters
// if too few are responsive.
func (r *readBatcher) askPrompt(voters []string, need int, q termQuery, results chan<- probeResult) (rest []string) {
	r.mu.Lock()
	for _, addr := range voters {
		if need > 0 && r.prompt(addr) {
			r.join(addr, q, results)
			need--
		} else {
			rest = append(rest, addr)
		}
	}
	r.mu.Unlock()
	if need > 0 {
		r.askAll(rest, q, results)
		return nil
	}
	return rest
}

func (r *readBatcher) askAll(voters []string, q termQuery, results chan<- probeResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, addr := range voters {
		r.join(addr, q, results)
	}
}

// prompt reports whether a peer answered its last message promptly and is not late with the current
// one. It requires r.mu.
func (r *readBatcher) prompt(addr string) bool {
	p := r.peers[addr]
	return !r.slow[addr] && (p == nil || time.Since(p.sent) < promptTime)
}

// join adds a probe to the next batch for a peer. It requires r.mu.
func (r *readBatcher) join(addr string, q termQuery, results chan<- probeResult) {
	p := r.peers[addr]
	if p == nil {
		p = &peerReads{sent: time.Now()}
		r.peers[addr] = p
	}
	if p.next == nil {
		b := &readBatch{slots: map[termQuery]int{}}
		b.timer = time.AfterFunc(promptTime, func() { r.markLate(b) })
		p.next = b
		r.addSender(addr, p)
	}
	slot, ok := p.next.slots[q]
	if !ok {
		slot = len(p.next.queries)
		p.next.queries = append(p.next.queries, q)
		p.next.slots[q] = slot
	}
	p.next.probes = append(p.next.probes, probe{slot, results})
	if p.next.late {
		results <- probeLate
	}
}

func (r *readBatcher) markLate(b *readBatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b.late = true
	for _, p := range b.probes {
		p.results <- probeLate
	}
}

// addSender starts a sender for a new batch, unless the batch must wait for a message in flight. It
// requires r.mu.
func (r *readBatcher) addSender(addr string, p *peerReads) {
	var wait time.Duration
	if p.senders > 0 {
		spacing := r.host.mux.spacing(addr)
		if spacing == 0 || p.senders == InFlightMax {
			return
		}
		wait = spacing - time.Since(p.sent)
	}
	p.senders++
	r.running.Go(func() {
		if wait > 0 {
			clock.Pause(r.host.ctx, wait)
		}
		r.run(addr, p)
	})
}

// yieldToReaders yields after a shared batch, so that its readers can finish and their clients'
// next reads share the next batch. More than readYields yields save no further CPU. On a busy node
// readYieldTime ends it early.
func (r *readBatch) yieldToReaders() {
	if len(r.probes) < 2 {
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
		r.send(addr, next)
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
		return next
	}
	p.senders--
	if p.senders == 0 {
		delete(r.peers, addr)
	}
	return nil
}

// send sends a batch and passes each probe its result.
func (r *readBatcher) send(addr string, b *readBatch) {
	h, began := r.host, time.Now()
	ctx, cancel := context.WithTimeout(h.ctx, min(h.cfg.Timing.ConfirmTimeout, h.mux.callTimeout))
	defer cancel()
	answers, err := h.mux.confirm(ctx, addr, h.cfg.Piggyback.appendTo(b.queries))
	b.timer.Stop()
	r.recordLatency(addr, err == nil && time.Since(began) < promptTime)
	for _, p := range b.probes {
		if err == nil && answers[p.slot] {
			p.results <- probeConfirmed
		} else {
			p.results <- probeFailed
		}
	}
}
