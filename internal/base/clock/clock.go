// Package clock provides a time source that tests can skew.
package clock

import (
	"context"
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

// Pause sleeps for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
