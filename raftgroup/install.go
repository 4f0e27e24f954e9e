package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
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
	s, err := openSpool(g.snapshots.spoolPath())
	if err != nil || s == nil {
		return false, errors.Join(err, errNoSpool(s))
	}
	_, last, err := g.log.bounds()
	if err == nil && s.marker.index < given {
		err = fmt.Errorf("snapshot at %d is older than entry %d, which was applied", s.marker.index, given)
	}
	if err != nil {
		return false, errors.Join(err, s.close())
	}
	g.refuses.Store(true)
	again = last >= s.marker.index || g.compacts.Load() > 0
	stream := &pacedReader{s.stream(), &pace{perSec: g.installRate(s.size)}, ctx}
	if err := g.install(s, stream, s.marker.index > g.cfg.Machine.Applied() || !groupGuard{g}.Filled()); err != nil {
		return false, err
	}
	g.refuses.Store(again)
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

func errNoSpool(s *spool) error {
	if s == nil {
		return errors.New("there is no spool to restore from")
	}
	return nil
}

// finishInstall installs a spool that a crash left, before Raft starts. The state may be the old one, the new one, or half of each.
func (g *Group) finishInstall() error {
	s, err := openSpool(g.snapshots.spoolPath())
	if err != nil || s == nil {
		return err
	}
	g.logger.Warn().Uint64("index", s.marker.index).Msg("an interrupted snapshot is installed again")
	return g.install(s, s.stream(), true)
}

// install replaces the state by a spool, whose stream it is given, unless the state has it all, and closes it. Each step can be done again,
// and the spool goes last: restore the state; make it durable; write the marker; drop the log, which lies before the marker or is in doubt, or
// belongs to a state that was lost (giveUp).
func (g *Group) install(s *spool, stream io.Reader, restore bool) error {
	var err error
	if restore {
		err = guarded(func() error { return g.cfg.Machine.Restore(stream, s.marker.index) })
	}
	if err = errors.Join(err, s.close()); err != nil {
		return fmt.Errorf("restoring the state at %d: %w", s.marker.index, err)
	}
	if s.marker.durable, err = g.callDurable(); err != nil {
		return err
	}
	if err := g.snapshots.set(s.marker); err != nil {
		return err
	}
	if err := g.giveUp(s.marker); err != nil {
		return err
	}
	if err := g.log.drop(); err != nil {
		return err
	}
	if err := remove(g.snapshots.spoolPath()); err != nil {
		return err
	}
	g.progress.advance(max(s.marker.index, g.cfg.Machine.Applied()))
	g.logger.Info().Uint64("index", s.marker.index).Msg("a snapshot was installed")
	return nil
}

func (g *Group) callDurable() (index uint64, err error) {
	err = guarded(func() (err error) {
		index, err = g.cfg.Machine.Durable()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("making the state durable: %w", err)
	}
	return index, nil
}

// durable makes the state durable; an error is a fault.
func (g *Group) durable() (uint64, error) {
	if err := g.failure(); err != nil {
		return 0, err
	}
	index, err := g.callDurable()
	if err != nil {
		g.fail(err)
		return 0, g.failure()
	}
	return index, nil
}
