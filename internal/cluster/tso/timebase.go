package tso

import (
	"time"

	"kahuna/internal/op"
)

// In this package a point in time is a time.Duration since the Unix epoch. The origin of a clock is
// its reading minus that of this node's monotonic clock. It stays constant while the clock is not
// adjusted, so origins that were measured at different moments can be compared.

func timestampAt(t time.Duration) op.Timestamp { return op.FromUnixMilli(t.Milliseconds()) }

func timeOf(ts op.Timestamp) time.Duration { return time.Duration(ts.UnixMilli()) * time.Millisecond }

const (
	// lagMax is how far cluster time may be behind the wall clocks. A greater lag ends with a step.
	lagMax = 150 * time.Millisecond
	// speedUpDivisor makes cluster time run 0.05% fast while it has a smaller lag. That is the rate at
	// which NTP corrects a clock, so a TTL is as exact as on any machine.
	speedUpDivisor = 2000
	// slowDownDivisor makes cluster time run at half speed while it is ahead.
	slowDownDivisor = 2
)

// timeBase derives cluster time, the physical part of timestamps, from the monotonic clock.
type timeBase struct {
	origin time.Duration // The origin at since.
	since  time.Duration // The monotonic time at which the correction began.
	// correction is the amount by which the origin moves gradually after since.
	correction time.Duration
}

// originAt returns the origin of cluster time at a monotonic time.
func (b *timeBase) originAt(mono time.Duration) time.Duration {
	passed := mono - b.since
	if b.correction < 0 {
		return b.origin - min(passed/slowDownDivisor, -b.correction)
	}
	return b.origin + min(passed/speedUpDivisor, b.correction)
}

// at returns the cluster time at a monotonic time.
func (b *timeBase) at(mono time.Duration) time.Duration { return b.originAt(mono) + mono }

// steer moves cluster time towards a range of origins, and returns the size of the step if it made one.
func (b *timeBase) steer(mono time.Duration, to originRange) (step time.Duration) {
	origin := b.originAt(mono)
	*b = timeBase{origin: origin, since: mono, correction: to.clamp(origin) - origin}
	if b.correction <= lagMax {
		return 0
	}
	step = b.correction
	*b = timeBase{origin: origin + step, since: mono}
	return step
}

// originRange is a closed range of origins.
type originRange struct{ low, high time.Duration }

// clamp returns the origin in r that is closest to origin.
func (r originRange) clamp(origin time.Duration) time.Duration {
	return min(max(origin, r.low), r.high)
}
