// Package yield leaves the processor to other goroutines for a moment, so that what they are about to ask for can be done together.
//
// Where goroutines work for microseconds, a turn of them all takes little more. Where some compute without a pause, as Badger's do when it merges
// tables, Go takes the processor away from each of them only after 10 ms, and a write that leaves it a few times on its way takes a tenth of a
// second. So a long turn has nobody leave the processor for a while. Measured on one node with 50 clients, SET pipelined by 16: twice as many
// writes in the slowest twentieth of the time.
package yield

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	slowYield = 4 * time.Millisecond // a turn that others are spared
	skipCalls = 256                  // how many calls do nothing after one
)

var skipping atomic.Int64

// Once yields unconditionally. It is for a loop that waits for another goroutine.
func Once() { runtime.Gosched() }

// Leave leaves the processor to others for so many turns.
func Leave(turns int) { LeaveWithin(turns, slowYield) }

// LeaveWithin is Leave, but no further turn begins after limit.
func LeaveWithin(turns int, limit time.Duration) {
	if skipping.Load() > 0 {
		skipping.Add(-1)
		return
	}
	began := time.Now()
	for took := time.Duration(0); turns > 0 && took < limit; turns-- {
		runtime.Gosched()
		before := took
		if took = time.Since(began); took-before >= slowYield {
			skipping.Store(skipCalls)
			return
		}
	}
}

// Company is whether others work beside somebody who gathers what they ask for. Who has been alone for long leaves the processor to nobody: those who
// want it then, as the state machine does, only hold him up.
type Company struct{ alone int }

const aloneMax = 16 // times, of which one with company makes up for all

// Leave is Leave, for who has company.
func (c *Company) Leave(turns int) {
	if c.alone < aloneMax {
		Leave(turns)
	}
}

// Gathered notes of how many what was gathered is.
func (c *Company) Gathered(from int) {
	if from > 1 {
		c.alone = 0
	} else if c.alone < aloneMax {
		c.alone++
	}
}
