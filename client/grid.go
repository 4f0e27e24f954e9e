package client

import "time"

// An idle pool repeats its renewals and slices at multiples of a step on the wall clock. The requests of a fleet then
// arrive together, and share log entries and confirmed reads. The grid makes a request early and never late, so a wrong
// clock costs only that sharing. A longer step would save more, but its bursts would delay other clients.
const (
	sliceStep   = 100 * time.Millisecond
	renewalStep = 2 * sliceStep // A log entry costs more than a read.
	// gridIntervalMin is the shortest interval that follows the grid.
	gridIntervalMin = time.Second
)

// onGrid shortens an interval that begins at a time of the wall clock, so that it ends on the grid.
func onGrid(from time.Time, interval, step time.Duration) time.Duration {
	if interval < gridIntervalMin {
		return interval
	}
	end := from.Add(interval)
	return interval - end.Sub(end.Truncate(step))
}

// nextSlice returns the length of a slice that begins now. It rounds up to the server's unit, because the slice after
// one that ends early would be a step shorter.
func nextSlice() time.Duration {
	return (onGrid(time.Now(), waitSlice, sliceStep) + time.Millisecond - 1).Truncate(time.Millisecond)
}
