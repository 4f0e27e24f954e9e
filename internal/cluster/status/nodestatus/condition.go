package nodestatus

import (
	"context"
	"runtime"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

const (
	// returnedFor is how long a node counts as just returned after it was last unreachable.
	returnedFor = 30 * time.Second
	// peerSpeedFor is how long the disk speed of another node serves for comparison.
	peerSpeedFor = syncWindow * PollInterval
)

// Condition returns the condition of this node or the last known one of another node. It does not block.
func (m *Monitor) Condition(node string) placement.Condition {
	if node == m.cfg.NodeID {
		return conditionOf(m.diskStats(), m.ownVerdicts())
	}
	seen, polled := m.cache.get(node)
	if !polled {
		return placement.Condition{}
	}
	c := conditionOf(seen.status.verdicts())
	c.Returned = m.cfg.Clock.Mono() < seen.returnedUntil
	return c
}

func (m *Monitor) ownVerdicts() ownVerdicts {
	now := m.cfg.Clock.Mono()
	own := ownVerdicts{speed: m.syncs.read(), failure: m.penalty.read(now)}
	// An older node cannot decode the verdict, and its planner would move the leaderships back.
	own.slowerDisk = m.syncs.slower(now) && m.cfg.Router.Version().Get() >= op.V11
	return own
}

func conditionOf(stats nodeStats, own ownVerdicts) placement.Condition {
	return placement.Condition{
		DiskFull: stats.diskUsed > 0 && stats.diskFree == 0, SlowDisk: own.speed.slow, SyncTime: own.speed.low,
		SlowerDisk: own.slowerDisk, Stalled: own.failure == stalled, Deposed: own.failure == deposed,
	}
}

// watchSyncs gives the syncMeter and the pace.Meter a reading once per PollInterval until ctx is done.
func (m *Monitor) watchSyncs(ctx context.Context) {
	for {
		due := time.Now().Add(PollInterval)
		if !clock.Pause(ctx, PollInterval) {
			return
		}
		// A timer wakes its goroutine ahead of the others. Gosched queues it behind them, as the end of a long system
		// call does.
		runtime.Gosched()
		cpuWait := time.Since(due)
		now := m.cfg.Clock.Mono()
		m.syncs.add(now, m.cfg.Log.SyncProgress(), cpuWait, m.peerTimes(now))
		m.setPace()
	}
}
