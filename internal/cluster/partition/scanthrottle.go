package partition

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
)

// A scan of many names is bulk work, behind a report or a backup, while others wait for each write. So when a page took long and somebody
// wrote meanwhile, it is held back for a while: its client asks for the next one later, and leaves most of the processor to the writers.

const (
	// slowScan is how long a page takes that is bulk work; some hundred names take less.
	slowScan = time.Millisecond
	// scanDelayFactor is how many times as long as it took a page is held back.
	scanDelayFactor = 2
	// scanDelayMax is the longest that one is.
	scanDelayMax = 20 * time.Millisecond
)

// scanThrottle is a read that may be bulk work, over partitions that this node leads.
type scanThrottle struct {
	began  time.Time
	parts  []*counters
	writes uint64 // there were before it
}

func beginScan(parts ...*counters) scanThrottle {
	return scanThrottle{time.Now(), parts, writes(parts)}
}

func writes(parts []*counters) (n uint64) {
	for _, p := range parts {
		n += p.ops.Load()
	}
	return n
}

// delay holds the answer back, if it took long and somebody wrote meanwhile.
func (b *scanThrottle) delay(ctx context.Context) {
	took := time.Since(b.began)
	if took <= slowScan {
		return
	}
	if writes(b.parts) > b.writes {
		clock.Pause(ctx, min(scanDelayFactor*took, scanDelayMax))
	}
}
