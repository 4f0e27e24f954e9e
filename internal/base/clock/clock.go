// Package clock provides a time source that tests can skew.
package clock

import (
	"context"
	"sync/atomic"
	"time"
)

// Clock is the time source of one node.
type Clock interface {
	// Wall returns the wall clock time, which may jump in either direction.
	Wall() time.Time
	// Mono returns the time since a fixed moment. It never decreases.
	Mono() time.Duration
}

// Real returns the system clock.
func Real() Clock { return &real{start: time.Now()} }

type real struct{ start time.Time }

func (c *real) Wall() time.Time     { return time.Now().Round(0) }
func (c *real) Mono() time.Duration { return time.Since(c.start) }

// Skewed is a clock whose wall time has an adjustable offset.
type Skewed struct {
	Clock
	off atomic.Int64
}

// Skew returns a Skewed clock based on c, with an offset of 0.
func Skew(c Clock) *Skewed { return &Skewed{Clock: c} }

// Set sets the offset.
func (c *Skewed) Set(d time.Duration) { c.off.Store(int64(d)) }

// Wall returns the wall time plus the offset.
func (c *Skewed) Wall() time.Time { return c.Clock.Wall().Add(time.Duration(c.off.Load())) }

// Pause sleeps for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
