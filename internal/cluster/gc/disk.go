package gc

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/router"
)

// diskInterval is how often free space is measured. The reserve must cover the writes in between.
const diskInterval = 100 * time.Millisecond

// Disk refuses writes while the disk is nearly full. The store is memory-mapped, so a write to a
// full disk would kill the process, and Raft needs room for its own writes. Collector.Run keeps the
// measurement current.
type Disk struct {
	measure func() (uint64, error)
	reserve uint64
	free    atomic.Uint64
	low     atomic.Bool
}

// NewDisk returns a Disk that is low while measure returns fewer free bytes than reserve. If
// measure is nil, the disk is never low.
func NewDisk(measure func() (uint64, error), reserve uint64) *Disk {
	return &Disk{measure: measure, reserve: reserve}
}

// Free returns the free bytes at the last measurement, and whether the disk is measured at all.
func (d *Disk) Free() (bytes uint64, measured bool) { return d.free.Load(), d.measure != nil }

// Low reports whether writes are refused.
func (d *Disk) Low() bool { return d.low.Load() }

// Check returns router.ErrTryAgain while writes are refused.
func (d *Disk) Check() error {
	if !d.low.Load() {
		return nil
	}
	return fmt.Errorf("%w: the disk is nearly full (%d bytes free, %d reserved) and nothing was changed; free disk space and retry",
		router.ErrTryAgain, d.free.Load(), d.reserve)
}

// canDelete reports whether expired keys may be deleted. A deletion is a write too, and frees space
// only after MVCC GC, so deletions may use only half of the reserve.
func (d *Disk) canDelete() bool { return !d.low.Load() || d.free.Load() >= d.reserve/2 }

// monitorDisk measures the free space, and preallocates the space that the store writes next.
func (c *Collector) monitorDisk(ctx context.Context) {
	d := c.deps.Disk
	for ok := d.measure != nil; ok; ok = clock.Pause(ctx, diskInterval) {
		if free, err := d.measure(); err == nil {
			d.free.Store(free)
			if low := free < d.reserve; d.low.Swap(low) != low {
				text := "the disk has free space again; accepting writes"
				if low {
					text = "the disk is nearly full; refusing writes until space is freed"
				}
				c.deps.Logger.Warn().Uint64("free_bytes", free).Uint64("reserve_bytes", d.reserve).Msg(text)
			}
		}
		if err := c.deps.Store.Reserve(); err != nil {
			c.deps.Logger.Debug().Err(err).Msg("cannot preallocate disk space for the store")
		}
	}
}
