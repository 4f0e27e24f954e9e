// Package workerpool does jobs in goroutines that are kept for the next one: they have grown their stacks already, which a new one has to do step by
// step, for tens of microseconds, in the middle of its work.
package workerpool

import (
	"sync"
	"sync/atomic"
)

const idleMax = 32 // goroutines that wait for a job

// Crew does jobs, each in a goroutine of its own, as many at a time as are given.
type Crew[J any] struct {
	do    func(J)
	ended <-chan struct{}
	jobs  chan J
	idle  atomic.Int64
	all   sync.WaitGroup
}

// New makes a crew that keeps no goroutine once ended is closed.
func New[J any](ended <-chan struct{}, do func(J)) *Crew[J] {
	return &Crew[J]{do: do, ended: ended, jobs: make(chan J)}
}

// Go has a job done, and does not wait.
func (c *Crew[J]) Go(j J) {
	select {
	case c.jobs <- j:
	default:
		c.all.Go(func() { c.work(j) })
	}
}

// work does a job and then further ones, as long as few goroutines wait for some.
func (c *Crew[J]) work(j J) {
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

// Wait waits for all goroutines. Nothing is given to the crew any more, and ended is closed.
func (c *Crew[J]) Wait() { c.all.Wait() }
