package partition

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
)

// Long scans, such as reports and backups, are less urgent than writes. If a page was slow and
// there were writes in the meantime, its response is delayed. The client then requests the next
// page later, which leaves most of the CPU to the writers.

const (
	// slowScan is the duration above which a page is throttled. A few hundred keys take less.
	slowScan = time.Millisecond
	// scanDelayFactor is the delay as a multiple of the page's duration.
	scanDelayFactor = 2
	scanDelayMax    = 20 * time.Millisecond
)

// scanThrottle times one page of a scan over partitions that this node leads.
type scanThrottle struct {
	began  time.Time
	parts  []*counters
	writes uint64 // the partitions' write count when the page began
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

// delay pauses if the page was slow and there were writes in the meantime.
func (b *scanThrottle) delay(ctx context.Context) {
	took := time.Since(b.began)
	if took <= slowScan {
		return
	}
	if writes(b.parts) > b.writes {
		clock.Pause(ctx, min(scanDelayFactor*took, scanDelayMax))
	}
}
