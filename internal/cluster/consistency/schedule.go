package consistency

import (
	"context"
	"math"
	"time"

	"kahuna/internal/base/clock"
)

// scheduleInterval is how often a node looks for partitions that are due, unless the check interval
// is shorter.
const scheduleInterval = time.Minute

// Run checks the partitions that this node leads, one at a time, until ctx is done.
//
// Each partition is due at a fixed phase of the interval on the wall clock, so the schedule survives
// restarts without stored state. Every replica sees the checks in its log, so a new leader knows
// whether one is outstanding.
func (c *Checker) Run(ctx context.Context) {
	began, pause := c.cfg.Clock.Wall(), scheduleInterval
	if c.cfg.Interval > 0 {
		pause = min(pause, c.cfg.Interval)
	}
	for clock.Pause(ctx, pause) {
		c.snapshots.retain(func(id uint32) bool { return c.deps.Replicas.Get(id) != nil })
		if c.cfg.Interval > 0 {
			c.checkDue(ctx, began)
		}
	}
}

// checkDue checks the partitions that have become due since their last check, or since began.
func (c *Checker) checkDue(ctx context.Context, began time.Time) {
	for _, r := range c.deps.Replicas.All() {
		last := began
		if snap := c.snapshots.last(r.ID()); snap != nil {
			last = snap.taken
		}
		due := period(r.ID(), c.cfg.Clock.Wall(), c.cfg.Interval) != period(r.ID(), last, c.cfg.Interval)
		if due && r.Leads() && len(r.Group().Status().Peers) > 1 && ctx.Err() == nil {
			c.check(ctx, r.ID())
		}
	}
}

// period numbers the intervals of a partition. Multiples of the golden ratio spread consecutive IDs
// evenly over the interval.
func period(id uint32, at time.Time, interval time.Duration) int64 {
	_, phase := math.Modf(float64(id) * math.Phi)
	return (at.UnixNano() + int64(phase*float64(interval))) / int64(interval)
}
