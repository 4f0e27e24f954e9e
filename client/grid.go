package client

import "time"

// An idle pool repeats its renewals and slices at multiples of gridStep on the wall clock. The requests of a fleet then
// arrive together, and share log entries and confirmed reads. The grid makes a request early and never late, so a wrong
// clock costs only that sharing. A longer step would save more, but its bursts would delay other clients.
const (
	gridStep = 250 * time.Millisecond
	// gridIntervalMin is the shortest interval that follows the grid.
	gridIntervalMin = 4 * gridStep
)

// onGrid shortens an interval that begins at a time of the wall clock, so that it ends on the grid.
func onGrid(from time.Time, interval time.Duration) time.Duration {
	if interval < gridIntervalMin {
		return interval
	}
	end := from.Add(interval)
	return interval - end.Sub(end.Truncate(gridStep))
}

// nextSlice returns the length of a slice that begins now. It rounds up to the server's unit, because the slice after
// one that ends early would be a step shorter.
func nextSlice() time.Duration {
	return (onGrid(time.Now(), waitSlice) + time.Millisecond - 1).Truncate(time.Millisecond)
}
