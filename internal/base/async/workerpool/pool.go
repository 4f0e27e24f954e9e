// Package workerpool runs jobs on reused goroutines. Their stacks have already grown, which would
// cost a new goroutine tens of microseconds in the middle of its job.
package workerpool

import (
	"sync/atomic"

	"kahuna/internal/base/async/taskgroup"
)

const idleMax = 32 // idle goroutines to keep

// Pool runs each job on its own goroutine, without a limit on concurrency.
type Pool[J any] struct {
	do    func(J)
	ended <-chan struct{}
	jobs  chan J
	idle  atomic.Int64
	all   taskgroup.Group
}

// New returns a pool whose goroutines exit once ended is closed.
func New[J any](ended <-chan struct{}, do func(J)) *Pool[J] {
	return &Pool[J]{do: do, ended: ended, jobs: make(chan J)}
}

// NewFuncs returns a pool whose jobs are functions.
func NewFuncs(ended <-chan struct{}) *Pool[func()] { return New(ended, func(job func()) { job() }) }

// Go starts a job without waiting for it.
func (c *Pool[J]) Go(j J) {
	select {
	case c.jobs <- j:
	default:
		c.all.Go(func() { c.work(j) })
	}
}

// work runs j and then further jobs, unless enough goroutines are idle already.
func (c *Pool[J]) work(j J) {
	for {
		c.do(j)
		if c.idle.Add(1) > idleMax {
			c.idle.Add(-1)
			return
		}
		select {
		case j = <-c.jobs:
			c.idle.Add(-1)
		case <-c.ended:
			return
		}
	}
}

// Wait waits for all goroutines. The caller must have closed ended.
func (c *Pool[J]) Wait() { c.all.Wait() }
