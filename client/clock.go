package client

import (
	"sync"
	"time"
)

const (
	// clockInterval is how often a pool with holds or leases looks for a suspend, during which timers stop.
	clockInterval = 250 * time.Millisecond
	// jumpMin is the smallest jump of the wall clock that can be a suspend.
	jumpMin = 20 * time.Millisecond
)

// clock measures TTLs. It is the monotonic clock plus the time for which the machine was suspended, because a TTL
// runs out on the server meanwhile. Its times are comparable only with each other.
//
// A suspend and a step of the wall clock both move the wall clock against the monotonic one. After such a jump, the
// clock reads the uptime, to which only a suspend adds. Virtual time has no jumps, so the uptime does not affect it.
type clock struct {
	began time.Time
	// wallAhead returns how much further the wall clock has advanced than the monotonic one, between began and a time.
	wallAhead func(time.Time) time.Duration
	uptime    func() (_ time.Duration, ok bool)

	mu sync.Mutex
	// These two are how far the wall clock and the uptime were ahead at the last jump.
	lastWall, lastUptime time.Duration
	suspended            time.Duration
}

func newClock() *clock {
	c := &clock{began: time.Now(), uptime: uptime}
	c.wallAhead = func(t time.Time) time.Duration { return t.Round(0).Sub(c.began.Round(0)) - t.Sub(c.began) }
	c.lastUptime, _ = uptime()
	return c
}

// suspendedAt returns the length of all suspends up to t, which is a current reading of time.Now.
func (c *clock) suspendedAt(t time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.wallAhead(t)
	if (wall - c.lastWall).Abs() < jumpMin {
		return c.suspended
	}
	c.lastWall = wall
	if up, ok := c.uptime(); ok {
		ahead := up - time.Since(c.began)
		c.suspended += max(0, ahead-c.lastUptime)
		c.lastUptime = ahead
	}
	return c.suspended
}

func (c *clock) now() time.Time {
	t := time.Now()
	return t.Add(c.suspendedAt(t))
}

func (c *clock) until(t time.Time) time.Duration { return t.Sub(c.now()) }

// standard converts a time of the clock to one for package time.
func (c *clock) standard(t time.Time) time.Time {
	now := time.Now()
	return now.Add(t.Sub(now) - c.suspendedAt(now))
}
