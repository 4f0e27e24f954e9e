package gc

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

const flushInterval = 500 * time.Millisecond

// finishFlushes deletes the keys that an op.BeginFlush has hidden in the partitions that this node leads.
func (c *Collector) finishFlushes(ctx context.Context) {
	for clock.Pause(ctx, flushInterval) {
		for _, r := range c.deps.Replicas() {
			if r.Leads() && r.Machine().Flushing() {
				c.finishFlush(ctx, r)
			}
		}
	}
}

// finishFlush deletes the hidden keys of a partition and ends its pending flushes. It reads a page again
// until that has no hidden key, because resolving an intent can create one. After a failure it leaves the
// rest to the next round.
func (c *Collector) finishFlush(ctx context.Context, r *partition.Replica) {
	restores, whole := r.Machine().Stable()
	state := r.Machine().State()
	pending := state.Flushes.Pending
	if !whole || len(pending) == 0 {
		return
	}
	var from []byte
	for r.Leads() && !c.deps.Disk.reached(diskVeryLow) {
		snap := c.deps.Store.Snapshot()
		deletes, next, err := fsm.HiddenKeys(snap, &state, from)
		snap.Close()
		switch {
		case r.Machine().Restores() != restores || r.Machine().Epoch() != state.Epoch:
			return // The snapshot may not have held the partition's data.
		case err != nil:
			c.deps.OnFatal(err)
			return
		case len(deletes) > 0:
			if !c.deleteHidden(ctx, deletes) {
				return
			}
		case next != nil:
			from = next
		default:
			_, _ = c.write(ctx, r, &op.EndFlush{UpTo: pending[len(pending)-1].At})
			return
		}
	}
}

// deleteHidden reports whether all deletions have run. It waits for conflicting transactions.
func (c *Collector) deleteHidden(ctx context.Context, deletes []op.Op) bool {
	for _, out := range c.deps.Router.Do(ctx, deletes) {
		if out.Err != nil || out.Status != op.OK {
			return false
		}
	}
	return true
}
