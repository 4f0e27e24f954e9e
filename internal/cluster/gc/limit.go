package gc

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const (
	// measureInterval is the least time between two measurements of the history. The pause is also
	// measurePauseFactor times as long as the last measurement took.
	measureInterval    = 10 * time.Second
	measurePauseFactor = 4
	// While the history cannot exceed its limit, it is measured only for the metrics. That scan is
	// reportSlowdown times slower, and the pause is reportPauseFactor times as long as it took.
	reportInterval    = time.Minute
	reportSlowdown    = 10
	reportPauseFactor = 10
	// It also waits until the log has taken reportRowBytes for each row that the last scan has read, but at most for
	// reportIntervalMax. The scans then cost in proportion to the writes, and not to the history.
	reportRowBytes    = 16
	reportIntervalMax = time.Hour
	// unflushedBytes stands for the data in memtables, which the size of the tables lacks.
	unflushedBytes = 256 << 20
	// ageRatio is the ratio between the bounds of a bucket of ageHistogram.
	ageRatio = 1.01
)

// historyLimit keeps the history on this node within Config.HistoryBytesMax. Any node may raise the
// cluster's safe point, so the node with the most history for its limit decides.
type historyLimit struct {
	bytes    atomic.Int64  // The size of the history at the last measurement.
	excess   atomic.Int64  // The bytes above the limit that the safe point could not give up.
	advances atomic.Uint64 // How often this node has raised the safe point early.
	// ages is the last measurement. It belongs to the limitHistory goroutine.
	ages ageHistogram
}

// limitHistory measures the history and enforces its limit, unless the node has been idle since the
// history was last found within it.
func (c *Collector) limitHistory(ctx context.Context) {
	if c.cfg.HistoryBytesMax == 0 {
		return
	}
	var measured bool
	var written uint64 // The bytes written to the log at the last measurement.
	var nextReport, latestReport time.Time
	for wait := measureInterval; clock.Pause(ctx, wait); {
		if !c.deps.Joined() {
			continue
		}
		now := c.deps.Log.Stats().Bytes
		urgent := c.mayExceedLimit()
		if !urgent {
			c.limit.excess.Store(0)
			c.limit.bytes.Store(c.limit.ages.bytesAfter(c.history.local().Safe))
			fewWrites := now-written < reportRowBytes*c.limit.ages.rows && time.Now().Before(latestReport)
			if fewWrites || time.Now().Before(nextReport) {
				continue
			}
		}
		if measured && now-written < idleBytes && c.limit.excess.Load() == 0 {
			continue
		}
		began := time.Now()
		err := c.enforceLimit(ctx)
		if err != nil && ctx.Err() == nil {
			c.deps.Logger.Warn().Err(err).Msg("cannot enforce history-bytes-max; retrying")
		}
		measured, written, wait = err == nil, now, measureInterval
		if urgent && c.mayExceedLimit() { // Otherwise it was slowed.
			wait = max(wait, measurePauseFactor*time.Since(began))
		}
		latestReport = time.Now().Add(reportIntervalMax)
		nextReport = time.Now().Add(max(reportInterval, reportPauseFactor*time.Since(began)))
	}
}

// mayExceedLimit reports whether the store is large enough to hold more history than the limit.
func (c *Collector) mayExceedLimit() bool {
	size, err := c.deps.Store.Size()
	return err == nil && size+unflushedBytes > c.cfg.HistoryBytesMax
}

// enforceLimit raises the safe point if the history above it exceeds the limit. It aims at nine
// tenths of the limit, so that the next measurement need not raise it again.
func (c *Collector) enforceLimit(ctx context.Context) error {
	ages, err := c.measureHistory(ctx)
	if err != nil {
		return err
	}
	c.limit.ages = *ages
	limit := c.cfg.HistoryBytesMax
	safe := c.history.local().Safe
	found := ages.bytesAfter(safe)
	c.limit.bytes.Store(found)
	if found <= limit {
		c.limit.excess.Store(0)
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	moved := false
	err = c.history.update(attempt, func(s *historyState, now op.Timestamp) error {
		moved = s.raise(min(ages.cutoff(limit-limit/10), now.Add(-MinRetention.Milliseconds())))
		safe = s.Safe
		if !moved {
			return meta.ErrNoChange
		}
		return nil
	})
	if err != nil {
		return err
	}
	excess := max(ages.bytesAfter(safe)-limit, 0)
	wasExceeded := c.limit.excess.Swap(excess) > 0
	if moved {
		c.limit.advances.Add(1)
	}
	if wasExceeded && excess > 0 {
		return nil
	}
	text := "the history exceeds history-bytes-max; the safe point advanced early, so less history than history-retention-ms is readable"
	if excess > 0 {
		text = "the history exceeds history-bytes-max, but a snapshot hold or the ten-minute minimum keeps it; release holds, write less or add disk space"
	}
	event := c.deps.Logger.Warn().Int64("history_bytes", found).Int64("limit_bytes", limit)
	if safe != 0 { // A young cluster has no safe point.
		event.Int64("safe_point_age_ms", ages.now.UnixMilli()-safe.UnixMilli())
	}
	event.Msg(text)
	return nil
}

// measureHistory scans the old versions of all local replicas, at most as fast as MVCC GC scans.
func (c *Collector) measureHistory(ctx context.Context) (*ageHistogram, error) {
	now, err := c.deps.Router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	ages := &ageHistogram{now: now}
	pause := time.Duration(float64(pageLimits.Rows) * scanCost / float64(c.cfg.CollectRate) * float64(time.Second))
	var meter mvcc.HistoryMeter
	for {
		snap := c.deps.Store.Snapshot()
		more, err := meter.Next(snap, pageLimits.Rows, ages.add)
		snap.Close()
		if err != nil || !more {
			return ages, err
		}
		wait := pause
		if !c.mayExceedLimit() {
			wait *= reportSlowdown
		}
		if !clock.Pause(ctx, wait) {
			return nil, ctx.Err()
		}
	}
}

// ageHistogram holds the bytes of old versions by the time since they were replaced. Bucket i
// starts at an age of ageRatio^i milliseconds.
type ageHistogram struct {
	now     op.Timestamp
	buckets []int64
	rows    uint64 // the calls of add
}

func (h *ageHistogram) add(replaced op.Timestamp, bytes int64) {
	age := max(h.now.UnixMilli()-replaced.UnixMilli(), 1)
	i := int(math.Log(float64(age)) / math.Log(ageRatio))
	for len(h.buckets) <= i {
		h.buckets = append(h.buckets, 0)
	}
	h.buckets[i] += bytes
	h.rows++
}

// newest returns the timestamp at the young end of bucket i.
func (h *ageHistogram) newest(i int) op.Timestamp {
	return h.now.Add(1 - int64(math.Pow(ageRatio, float64(i))))
}

// bytesAfter returns the bytes that a safe point keeps.
func (h *ageHistogram) bytesAfter(safe op.Timestamp) (bytes int64) {
	for i := 0; i < len(h.buckets) && h.newest(i) > safe; i++ {
		bytes += h.buckets[i]
	}
	return bytes
}

// cutoff returns the lowest safe point that keeps at most the given bytes.
func (h *ageHistogram) cutoff(bytes int64) op.Timestamp {
	for i, n := range h.buckets {
		bytes -= n
		if bytes < 0 {
			return h.newest(i)
		}
	}
	return 0
}
