package raftgroup

import (
	"context"
	"errors"
	"fmt"
)

// replaceState installs the spool while Raft runs, and reports whether Raft must restart. Raft
// caches its last log entry, which causes three problems:
//
//   - If that entry is after the snapshot, Raft counts dropped entries as present
//     (hashicorp/raft#697).
//   - If it is at the snapshot's index, Raft uses its term instead of the snapshot's.
//   - A concurrent compaction may make Raft take an older snapshot for the latest.
//
// given is the last index delivered to the state machine. A snapshot below it would move the state
// back in time. hasSnapshot filters those out, so it is a fatal error here. A snapshot that is only
// below the applied index is valid, because an earlier stream may have been ahead of its metadata.
//
// Until ctx ends, the installation is rate limited like sending, because it costs more than sending
// and competes with clients.
func (g *Group) replaceState(ctx context.Context, given uint64) (again bool, err error) {
	s, err := openSpool(g.store.snapshots.spoolPath())
	if err != nil {
		return false, err
	}
	if s == nil {
		return false, errors.New("the received snapshot file is missing")
	}
	_, last, err := g.store.log.bounds()
	if err == nil && s.snapMeta.index < given {
		err = fmt.Errorf("snapshot at %d is older than entry %d, which was applied", s.snapMeta.index, given)
	}
	if err != nil {
		return false, errors.Join(err, s.close())
	}
	g.abstaining.Store(true)
	again = last >= s.snapMeta.index || g.compactions.Load() > 0
	stream := &limitedReader{s.stream(), newLimiter(g.installRate(s.size)), ctx}
	if err := g.store.install(s, stream, s.snapMeta.index > g.cfg.Machine.Applied() || !groupState{g}.Initialized()); err != nil {
		return false, err
	}
	g.abstaining.Store(again)
	return again, nil
}

// installRate returns the installation rate in bytes per second, or 0 for unlimited. It raises the
// rate for a large snapshot, so that the sender does not time out.
func (g *Group) installRate(size int64) int64 {
	rate := g.host.cfg.SnapshotBytesPerSec
	if rate <= 0 {
		return 0
	}
	return max(rate, size/int64((installTimeout/4).Seconds()))
}

// durable makes the state durable. An error is fatal.
func (g *Group) durable() (uint64, error) {
	if err := g.failure(); err != nil {
		return 0, err
	}
	index, err := g.store.callDurable()
	if err != nil {
		g.fail(err)
		return 0, g.failure()
	}
	return index, nil
}
