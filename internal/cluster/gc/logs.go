package gc

import (
	"context"
	"errors"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

const (
	// A log is truncated after truncateEntries applied entries, or after any entry while the shared
	// log has more than truncateSegments segments.
	truncateEntries  = 16384
	truncateSegments = 4
	// segmentsMin counts the current segment and the preallocated one.
	segmentsMin = 2
	// A node is idle if it has written less than idleBytes to its log since the last round.
	idleBytes = 64 << 10
)

// truncateLogs periodically makes the store durable and truncates the Raft logs.
//
// Raft keeps a number of trailing entries for lagging followers, whatever their size. They are
// removed too if the log is large, or if it has a sealed segment and the node is idle or its disk
// is low.
func (c *Collector) truncateLogs(ctx context.Context) {
	var written uint64
	applied := map[uint32]uint64{} // The applied index of each replica in the last round.
	for pause(ctx, c.cfg.CheckpointInterval, c.truncateNow) {
		if c.deps.Store.CheckSpace() != nil {
			continue
		}
		log := c.deps.Log.Stats()
		idle := log.Bytes-written < idleBytes
		shrink := log.Segments > truncateSegments || log.Segments > segmentsMin && (idle || c.deps.Disk.Low())
		before := applied
		written, applied = log.Bytes, map[uint32]uint64{}
		for _, r := range c.deps.Replicas() {
			s := r.Group().Status()
			applied[r.ID()] = s.Applied
			if err := truncateLog(r, &s, shrink, before[r.ID()]); err != nil && !errors.Is(err, raftgroup.ErrNothingToCompact) && ctx.Err() == nil {
				c.deps.Logger.Warn().Err(err).Uint32("partition", r.ID()).Msg("log truncation failed; retrying")
			}
		}
	}
}

// truncateLog truncates one log. If shrink is set, it also removes the trailing entries below old,
// except those that a follower of this replica still needs. The meta group keeps them, because its
// entries are small and a node depends on its meta replica being current.
func truncateLog(r *partition.Replica, s *raftgroup.Status, shrink bool, old uint64) error {
	if s.Applied-s.SnapshotIndex >= truncateEntries || shrink && s.Applied > s.SnapshotIndex {
		if err := r.Group().Compact(); err != nil && !errors.Is(err, raftgroup.ErrNothingToCompact) {
			return err
		}
	}
	if s.Leader {
		old = min(old, s.Replicated)
	}
	// The newest entry before the bound stays, because the next message names it.
	old = min(old, r.Group().Status().SnapshotIndex)
	if !shrink || r.ID() == fsm.Meta || old <= 1 {
		return nil
	}
	return r.Group().CompactPast(old - 1)
}
