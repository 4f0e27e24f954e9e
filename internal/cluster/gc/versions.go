package gc

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

const (
	// scanCost is the cost of scanning a version, relative to collecting one.
	scanCost = 1.0 / 16
	// compactBytesMin is the least garbage that forces a compaction, which rewrites most of the
	// store.
	compactBytesMin = 16 << 20
	// roundCheckInterval is how often the collector checks whether a round is due.
	roundCheckInterval = 10 * time.Second
)

// pageLimits bounds one Collect operation to a few milliseconds of work in the state machine.
var pageLimits = mvcc.GarbageLimits{Versions: 512, Span: 2048, Rows: 8192}

// collectVersions periodically runs MVCC GC on the partitions that this node leads. The scan runs
// outside the log and proposes only the spans that contain garbage, so the work in the log is
// proportional to the garbage.
func (c *Collector) collectVersions(ctx context.Context) {
	var collected op.Timestamp // The safe point of the last round.
	last := time.Now()
	for clock.Pause(ctx, min(roundInterval(c.cfg.Retention), roundCheckInterval)) {
		if !c.deps.Joined() {
			continue
		}
		// A round is also due when the safe point has jumped, after a lower retention or because
		// of HistoryBytesMax.
		safe, _ := c.history.Local()
		interval := roundInterval(min(c.history.Retention(), max(c.keptHistory(ctx, safe), MinRetention)))
		if time.Since(last) < interval && safe.UnixMilli()-collected.UnixMilli() < interval.Milliseconds() {
			c.maybeCompact()
			continue
		}
		if history, err := c.history.read(ctx); err == nil {
			last, collected = time.Now(), history.Safe
			c.raiseSafePoints(ctx, history.Safe)
			for _, r := range c.deps.Replicas() {
				if r.ID() != fsm.Meta && r.Leads() {
					c.sweepPages(ctx, r)
					c.collectPartition(ctx, r, history.Safe)
				}
			}
		}
		c.maybeCompact()
	}
}

// keptHistory returns the age of a safe point, or 0 if the next round should follow soon.
func (c *Collector) keptHistory(ctx context.Context, safe op.Timestamp) time.Duration {
	if c.deps.Disk.Low() {
		return 0 // A full disk may have interrupted the last round.
	}
	now, err := c.deps.Router.Now(ctx, 1)
	if err != nil {
		return 0
	}
	return time.Duration(now.UnixMilli()-safe.UnixMilli()) * time.Millisecond
}

// roundInterval returns the time between two rounds of collection for the history that is kept.
func roundInterval(kept time.Duration) time.Duration {
	return clamp(kept/24, 100*time.Millisecond, time.Hour)
}

// raiseSafePoints raises the safe points of the partitions that this node leads, which drops their
// filed versions. The partitions share the history files, so none waits for the scan of another. After
// a failure it leaves the partition to the next round.
func (c *Collector) raiseSafePoints(ctx context.Context, safe op.Timestamp) {
	for _, r := range c.deps.Replicas() {
		m := r.Machine()
		if r.ID() == fsm.Meta || !r.Leads() || m.Version() < op.V3 || m.Safe() >= safe || c.deps.Disk.reached(diskFull) {
			continue
		}
		_, _ = c.write(ctx, r, &op.SafePoint{At: safe})
	}
}

// collectPartition collects one partition. After a failure it leaves the rest to the next round.
func (c *Collector) collectPartition(ctx context.Context, r *partition.Replica, safe op.Timestamp) {
	if safe == 0 { // The cluster is younger than its retention.
		return
	}
	for _, space := range []op.Space{op.SpaceKey, op.SpaceLock, op.SpaceSeq, op.SpaceHold, op.SpacePage, op.SpaceLease, op.SpaceAttach} {
		from, sub := r.Machine().State().From, []byte(nil)
		for next := &from; next != nil; {
			snap := c.deps.Store.Snapshot()
			g, err := mvcc.FindGarbage(snap, space, *next, sub, r.Machine().State().To, safe, pageLimits)
			snap.Close()
			if err != nil {
				c.deps.OnFatal(err)
				return
			}
			if g.Versions > 0 && !c.collectSpan(ctx, r, op.Collect{Space: space, From: g.From, To: g.To}, g.FromSub, safe) {
				return
			}
			next, sub = g.Next, g.NextSub
			if !c.throttle(ctx, float64(g.Rows)*scanCost) || !r.Leads() {
				return
			}
		}
	}
}

// collectSpan collects a span in as many log entries as it takes, and reports whether it succeeded.
// sub is the Name.Sub at which it starts. Names of cluster version 1 that have history have none.
func (c *Collector) collectSpan(ctx context.Context, r *partition.Replica, span op.Collect, sub []byte, safe op.Timestamp) bool {
	for !c.deps.Disk.reached(diskFull) {
		from := &op.CollectFrom{Collect: span, Sub: sub}
		var page op.Op = from
		if len(sub) == 0 {
			page = &from.Collect
		}
		batch := fsm.RequestBatch{page}
		if r.Machine().Safe() < safe {
			batch = fsm.RequestBatch{&op.SafePoint{At: safe}, page}
		}
		results, err := c.write(ctx, r, batch...)
		if err != nil {
			return false
		}
		res := results[len(results)-1]
		if res.Status == op.Again && c.throttle(ctx, float64(pageLimits.Versions)) {
			continue
		}
		if res.Status != op.OK {
			return false
		}
		c.collected.Add(uint64(res.Count()))
		if !c.throttle(ctx, float64(res.Count())) {
			return false
		}
		if res.Next == nil {
			return true
		}
		span.From, sub = *res.Next, res.Value
	}
	return false
}

// throttle enforces Config.CollectRate, and returns false if ctx is done. It accumulates short
// pauses into longer ones.
func (c *Collector) throttle(ctx context.Context, versions float64) bool {
	c.debt += versions
	pause := time.Duration(c.debt / float64(c.cfg.CollectRate) * float64(time.Second))
	if pause < 5*time.Millisecond {
		return ctx.Err() == nil
	}
	c.debt = 0
	return clock.Pause(ctx, pause)
}

// maybeCompact forces a compaction once the bytes freed on this node, in leaders and followers,
// reach a quarter of the store, or sooner on a low disk. Badger would not return the space by
// itself: it compacts by level size, and deletion markers are small.
func (c *Collector) maybeCompact() {
	freed := c.cleared.Load()
	for _, r := range c.deps.Replicas() {
		freed += r.Machine().Freed()
	}
	c.compactedAt = min(c.compactedAt, freed) // The sum falls when a replica is removed.
	garbage := freed - c.compactedAt
	if garbage < compactBytesMin {
		return
	}
	tables, store := c.sizesWithoutCopies()
	worthwhile := c.deps.Disk.StoreLow() || min(garbage, tables) >= store/4 // The rest is in value files, which the store frees by itself.
	if worthwhile && c.deps.Store.ForceCompaction() {
		c.compactedAt = freed
	}
}

// sizesWithoutCopies returns the size of the store's own data, in its tables and in all files. A freed record also frees its copy,
// which no counter includes.
func (c *Collector) sizesWithoutCopies() (tables, store int64) {
	store, _ = c.deps.Store.Size() // A store that has failed refuses the compaction too.
	sizes, _ := c.deps.Store.TableSizes()
	return sizes.All - sizes.Copies, store - sizes.Copies
}
