// Package clocktest provides a clock that tests can set.
package clocktest

import (
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
)

// Skewed is a clock whose wall time has an adjustable offset.
type Skewed struct {
	clock.Clock
	off atomic.Int64
}

// Skew returns a Skewed clock based on c, with an offset of 0.
func Skew(c clock.Clock) *Skewed { return &Skewed{Clock: c} }

// Set sets the offset.
func (c *Skewed) Set(d time.Duration) { c.off.Store(int64(d)) }

// Wall returns the wall time plus the offset.
func (c *Skewed) Wall() time.Time { return c.Clock.Wall().Add(time.Duration(c.off.Load())) }
