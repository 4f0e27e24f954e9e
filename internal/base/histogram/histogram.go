// Package histogram counts durations for metrics, without locks or allocations.
package histogram

import (
	"slices"
	"sync/atomic"
	"time"
)

// Bounds are the inclusive upper bounds of the buckets. They span disk syncs as well as lock holds.
var Bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 5 * time.Minute, 30 * time.Minute, 3 * time.Hour,
}

// Durations is a histogram. The zero value is empty. It is safe for concurrent use.
type Durations struct {
	counts [len(Bounds) + 1]atomic.Uint64
	micros atomic.Uint64
}

// Observe counts a duration. A negative one counts as 0.
func (h *Durations) Observe(d time.Duration) {
	bucket, _ := slices.BinarySearch(Bounds[:], d)
	h.counts[bucket].Add(1)
	h.micros.Add(uint64(max(d, 0).Microseconds()))
}

// Read returns the number and sum of the durations, and how many were within each bound. All times
// are in seconds.
func (h *Durations) Read() (count uint64, sum float64, within map[float64]uint64) {
	within = make(map[float64]uint64, len(Bounds))
	for i, bound := range Bounds {
		count += h.counts[i].Load()
		within[bound.Seconds()] = count
	}
	return count + h.counts[len(Bounds)].Load(), float64(h.micros.Load()) / 1e6, within
}
