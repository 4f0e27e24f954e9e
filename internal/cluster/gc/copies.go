package gc

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

const (
	// copiesInterval is how often the collector decides whether the store needs its copies in name order.
	copiesInterval = time.Second
	// Listings need the copies if they read a quarter of the node's keys from Badger, and at least listedMin, within listedWindow.
	listedMin    = 50_000
	listedWindow = 10 * time.Minute
	// copiesLinger is how long the copies stay after listings have last needed them. A daily job thus keeps them.
	copiesLinger = 25 * time.Hour
	// copiesRoomMin covers the growth of the store's headroom while a pass fills level 0.
	copiesRoomMin = 512 << 20
	// A pass pauses for passPauseFactor times as long as it works, and at least for indexPause.
	passPauseFactor = 2
)

// copiesInput is what a copiesPolicy decides by.
type copiesInput struct {
	now   time.Time
	state storage.CopyState
	// listed counts the records that listings have read from Badger.
	listed uint64
	keys   int64
	// cacheFull is set if the record cache evicts. Until then, a miss is only the first read of a record.
	cacheFull bool
	// room is the free space above the reserve, and recordBytes is the size of the records that get copies.
	room, recordBytes uint64
}

// copiesPolicy decides whether a store should have copies. They make listings about three times as fast as point reads,
// but make writes slower and take as much space as the records.
type copiesPolicy struct {
	windowStart  time.Time
	listedBefore uint64    // the count at windowStart
	neededAt     time.Time // when listings have last needed the copies
}

// wanted returns whether the store should have copies, and why that differs from its state if it does.
func (p *copiesPolicy) wanted(in copiesInput) (want bool, reason string) {
	listedMany := in.listed-p.listedBefore >= uint64(max(listedMin, in.keys/4))
	if listedMany || in.now.Sub(p.windowStart) >= listedWindow {
		p.windowStart, p.listedBefore = in.now, in.listed
	}
	needed := listedMany && in.cacheFull
	if needed {
		p.neededAt = in.now
	}
	// The store drops the copies while it has room to do so. It starts them only if they leave twice that room.
	roomToKeep := copiesRoomMin + in.recordBytes
	switch {
	case in.state == storage.CopiesAbsent || in.state == storage.CopiesDropping:
		return needed && in.room >= 2*roomToKeep+in.recordBytes, "listings miss the record cache"
	case in.room < roomToKeep:
		return false, "the disk has too little room"
	}
	return in.now.Sub(p.neededAt) < copiesLinger, "no listing has needed them for a day"
}

// maintainCopies starts and stops the store's copies in name order, and runs their passes.
func (c *Collector) maintainCopies(ctx context.Context) {
	policy := copiesPolicy{windowStart: time.Now(), neededAt: time.Now()}
	var err error
	for err == nil && ctx.Err() == nil {
		err = c.decideCopies(&policy)
		if err == nil {
			err = c.advanceCopies(ctx)
		}
	}
	if ctx.Err() == nil {
		c.deps.OnFatal(err)
	}
}

// decideCopies starts or stops the copies if the policy wants that.
func (c *Collector) decideCopies(policy *copiesPolicy) error {
	copies := c.deps.Store.Copies()
	points, copied := copies.Reads()
	in := copiesInput{now: time.Now(), state: copies.State(), listed: points + copied, room: c.deps.Disk.StoreRoom()}
	if in.state == storage.CopiesAbsent && in.listed == policy.listedBefore {
		return nil
	}
	sizes, err := c.deps.Store.TableSizes()
	if err != nil {
		return err
	}
	in.recordBytes, in.cacheFull = uint64(sizes.KeyRecords), c.deps.CacheFull()
	for _, r := range c.deps.Replicas() {
		in.keys += r.Machine().State().Live[op.SpaceKey]
	}
	want, reason := policy.wanted(in)
	switch has := in.state == storage.CopiesBuilding || in.state == storage.CopiesComplete; {
	case want == has || c.deps.Disk.storeReached(diskFull):
		return nil
	case want:
		c.deps.Logger.Info().Str("reason", reason).Int64("bytes", sizes.KeyRecords).Msg("building copies of the keys in name order")
		return copies.Start()
	}
	c.deps.Logger.Info().Str("reason", reason).Int64("bytes", sizes.Copies).Msg("dropping the copies of the keys in name order")
	return copies.Stop()
}

// advanceCopies runs the pass of the copies, if there is one, and returns after copiesInterval.
func (c *Collector) advanceCopies(ctx context.Context) error {
	copies, until := c.deps.Store.Copies(), time.Now().Add(copiesInterval)
	for copies.InPass() && time.Now().Before(until) {
		if c.deps.Disk.storeReached(diskFull) || c.deps.Store.CompactionsLag() {
			break
		}
		began := time.Now()
		if err := copies.Step(); err != nil {
			return err
		}
		if !copies.InPass() {
			c.endCopyPass(ctx)
			return nil
		}
		if !clock.Pause(ctx, max(indexPause, passPauseFactor*time.Since(began))) {
			return nil
		}
	}
	clock.Pause(ctx, time.Until(until))
	return nil
}

// endCopyPass logs the end of a pass, and frees the disk space of dropped copies.
func (c *Collector) endCopyPass(ctx context.Context) {
	if c.deps.Store.Copies().State() == storage.CopiesComplete {
		c.deps.Logger.Info().Msg("the copies of the keys in name order are complete")
		return
	}
	c.deps.Logger.Info().Msg("dropped the copies of the keys in name order")
	for !c.deps.Store.ForceCompaction() && clock.Pause(ctx, copiesInterval) {
	}
}
