package raftgroup

import (
	"context"
	"errors"
	"fmt"
)

// replaceState installs the spool while Raft runs, and tells whether Raft must be started again: it remembers its last entry, and
// if that lies behind the snapshot, entries that are gone now would count as there (hashicorp/raft#697). If it lies at the snapshot's own index, Raft
// goes by the entry's term instead of the snapshot's. And who compacts the log meanwhile may have Raft take an earlier marker for the last.
//
// given is the last entry that the state machine was given. A snapshot below it would take it back in time; the guard in front of Raft does
// not let it come so far, so it is a fault. One below the state only is right when the state came from a stream that was ahead of its
// marker.
//
// It takes the snapshot no faster than snapshots are sent, until ctx ends: to store one is dearer than to send it, and there are clients.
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

// installRate is how many bytes of a snapshot are installed per second; 0: as many as can be. The sender's patience is to last for a large
// one too.
func (g *Group) installRate(size int64) int64 {
	rate := g.host.cfg.SnapshotBytesPerSec
	if rate <= 0 {
		return 0
	}
	return max(rate, size/int64((installTimeout/4).Seconds()))
}

// durable makes the state durable; an error is a fault.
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
