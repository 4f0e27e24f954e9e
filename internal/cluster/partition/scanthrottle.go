package partition

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
)

// A scan of many names is bulk work, behind a report or a backup, while others wait for each write. So when a page took long and somebody
// wrote meanwhile, it is held back for a while: its client asks for the next one later, and leaves most of the processor to the writers.

const (
	// bulkAfter is how long a page takes that is bulk work; some hundred names take less.
	bulkAfter = time.Millisecond
	// bulkRest is how many times as long as it took a page is held back.
	bulkRest = 2
	// bulkRestMax is the longest that one is.
	bulkRestMax = 20 * time.Millisecond
)

// bulk is a read that may be bulk work, over partitions that this node leads.
type bulk struct {
	began  time.Time
	parts  []Part
	writes uint64 // there were before it
}

func beginBulk(parts ...Part) bulk { return bulk{time.Now(), parts, writes(parts)} }

func writes(parts []Part) (n uint64) {
	for _, p := range parts {
		n += p.Replica.stats.ops.Load()
	}
	return n
}

// rest holds the answer back, if it took long and somebody wrote meanwhile.
func (b *bulk) rest(ctx context.Context) {
	took := time.Since(b.began)
	if took <= bulkAfter {
		return
	}
	if writes(b.parts) > b.writes {
		clock.Pause(ctx, min(bulkRest*took, bulkRestMax))
	}
}
