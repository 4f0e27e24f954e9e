// Package workerpool runs jobs on reused goroutines. Their stacks have already grown, which would
// cost a new goroutine tens of microseconds in the middle of its job.
package workerpool

import (
	"context"
	"sync"

	"kahuna/internal/base/async/taskgroup"
)

const idleMax = 32 // idle goroutines to keep

// Pool runs each job on its own goroutine, without a limit on concurrency.
type Pool[J any] struct {
	do  func(J)
	all taskgroup.Group

	mu     sync.Mutex
	idle   []chan J // One for each idle goroutine. The last has run most recently.
	closed bool
}

// New returns a pool whose goroutines exit once ctx has ended.
func New[J any](ctx context.Context, do func(J)) *Pool[J] {
	p := &Pool[J]{do: do}
	context.AfterFunc(ctx, p.close)
	return p
}

// NewFuncs returns a pool whose jobs are functions.
func NewFuncs(ctx context.Context) *Pool[func()] { return New(ctx, func(job func()) { job() }) }

// Go starts a job without waiting for it. It prefers the goroutine whose stack is still in the
// processor's cache.
func (p *Pool[J]) Go(j J) {
	p.mu.Lock()
	last := len(p.idle) - 1
	if last < 0 {
		p.mu.Unlock()
		p.all.Go(func() { p.work(j) })
		return
	}
	jobs := p.idle[last]
	p.idle = p.idle[:last]
	p.mu.Unlock()
	jobs <- j
}

// work runs j and then further jobs.
func (p *Pool[J]) work(j J) {
	jobs := make(chan J, 1)
	for more := true; more; j, more = <-jobs {
		p.do(j)
		p.park(jobs)
	}
}

// park lists a goroutine as idle, or closes its channel if it is not needed.
func (p *Pool[J]) park(jobs chan J) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) == idleMax {
		close(jobs)
		return
	}
	p.idle = append(p.idle, jobs)
}

func (p *Pool[J]) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, jobs := range p.idle {
		close(jobs)
	}
	p.idle, p.closed = nil, true
}

// Wait waits for all goroutines. The context of New must have ended.
func (p *Pool[J]) Wait() { p.all.Wait() }
