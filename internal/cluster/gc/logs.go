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
	// keptEntryBytesMin is the least that an entry counts against the size of its partition. That
	// limits the memory for the log's index, which has 32 bytes per entry.
	keptEntryBytesMin = 2 << 10
	// catchUpEntriesMax limits that index for a member that advances, but may never catch up.
	catchUpEntriesMax = 4 << 20
)

// truncateLogs periodically makes the store durable and truncates the Raft logs.
//
// Raft keeps a number of trailing entries for lagging followers, whatever their size. They are
// removed too if the log is large, or if it has a sealed segment and the node is idle or its disk
// is low. A leader postpones the truncation for a member that lags further; see mayKeep. On a full
// log volume it keeps no entries for such a member, which then needs a snapshot.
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
		// A full volume may have no preallocated segment, so that one of only two is sealed.
		volume, _ := c.deps.Disk.LogVolume()
		mustShrink := volume.Full() && log.DiskBytes-log.UnusedBytes > int64(volume.Reserve)
		before := applied
		written, applied = log.Bytes, map[uint32]uint64{}
		replicas := c.deps.Replicas()
		usage := logUsage{bytes: uint64(log.DiskBytes), room: c.deps.Disk.Room()}
		for _, r := range replicas {
			s := r.Group().Status()
			usage.entries += s.Last - s.First
		}
		for _, r := range replicas {
			if ctx.Err() != nil { // Each truncation takes several syncs, for which a stopping node waits.
				return
			}
			s := r.Group().Status()
			applied[r.ID()] = s.Applied
			if (s.Lagging || s.SendingSnapshot) && usage.mayKeep(&s, c.storedBytes(r)) {
				continue
			}
			old := before[r.ID()]
			if s.Leader && !mustShrink {
				old = min(old, s.Replicated)
			}
			if err := truncateLog(r, &s, shrink || mustShrink, old); err != nil && !errors.Is(err, raftgroup.ErrNothingToCompact) && ctx.Err() == nil {
				c.deps.Logger.Warn().Err(err).Uint32("partition", r.ID()).Msg("log truncation failed; retrying")
			}
		}
	}
}

// logUsage describes the log that all replicas of a node share.
type logUsage struct {
	bytes, entries uint64
	// room is the free disk space above the reserve.
	room uint64
}

// mayKeep reports whether a leader keeps its whole log for a lagging member.
//
// A member that receives a snapshot needs all entries that are written meanwhile, until it has stored
// them. Without them it would need another snapshot, and under load it would never catch up. For a
// member that does not advance, the log is worth keeping while it is smaller than the snapshot that
// would replace it. In all cases the log takes at most half of the space that is left for writes.
func (u logUsage) mayKeep(s *raftgroup.Status, partitionBytes uint64) bool {
	needed := s.SendingSnapshot || s.CatchingUp && u.entries < catchUpEntriesMax
	return u.bytes < u.room && (needed || max(u.bytes, u.entries*keptEntryBytesMin) < partitionBytes)
}

// storedBytes estimates the size of a replica on disk.
func (c *Collector) storedBytes(r *partition.Replica) (bytes uint64) {
	if r.ID() == fsm.Meta {
		return 0
	}
	spans, _ := c.deps.Store.Spans() // The store has reported an error.
	s := r.Machine().State()
	for i := range spans {
		bytes += uint64(spans[i].Share(s.From, s.To))
	}
	return bytes
}

// truncateLog truncates one log. If shrink is set, it also removes the trailing entries below old.
// The meta group keeps them, because its entries are small and a node depends on its meta replica being current.
func truncateLog(r *partition.Replica, s *raftgroup.Status, shrink bool, old uint64) error {
	if s.Applied-s.SnapshotIndex >= truncateEntries || shrink && s.Applied > s.SnapshotIndex {
		if err := r.Group().Compact(); err != nil && !errors.Is(err, raftgroup.ErrNothingToCompact) {
			return err
		}
	}
	// The newest entry before the bound stays, because the next message names it.
	old = min(old, r.Group().Status().SnapshotIndex)
	if !shrink || r.ID() == fsm.Meta || old <= 1 {
		return nil
	}
	return r.Group().CompactPast(old - 1)
}
