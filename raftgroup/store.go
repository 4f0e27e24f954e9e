package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
)

// store is the local state of a replica: its log with its votes, its snapshot metadata and its state machine. It
// keeps the three consistent across crashes, and it outlives the Raft instances that run on it.
type store struct {
	cfg       *GroupConfig
	logger    zerolog.Logger
	log       *groupLog
	votes     *voteStore
	snapshots *snapshotStore
	progress  progress
	// discardedEnd is the end of the longest log that this replica, or an earlier replica of the group on
	// this node, has discarded. It is the zero position if there was none.
	discardedEnd atomic.Pointer[logPosition]
}

// open loads the state and repairs what a crash has interrupted, so that Raft can start from it.
func (s *store) open() (err error) {
	if err := s.checkNotDiverged(); err != nil {
		return err
	}
	s.snapshots, err = openSnapshots(s.cfg, s.startIngest)
	if err != nil {
		return err
	}
	had, err := loadDiscardedEnd(s.votes)
	if err != nil {
		return err
	}
	s.discardedEnd.Store(&had)
	if err := s.finishInstall(); err != nil {
		return err
	}
	if err := s.create(); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	s.progress.advance(max(s.snapshots.index(), s.cfg.Machine.Applied()))
	return nil
}

// create bootstraps the group if Bootstrap is set and the replica has no log, no term and no snapshot.
func (s *store) create() error {
	term, err := s.votes.currentTerm()
	if err != nil || term > 0 || !s.blank() {
		return err
	}
	if applied := s.cfg.Machine.Applied(); applied > s.cfg.InitialIndex {
		return fmt.Errorf("%w: the state machine is at index %d, but the Raft log is missing", ErrLostState, applied)
	}
	if len(s.cfg.Bootstrap) == 0 {
		return nil
	}
	configuration, err := configurationOf(s.cfg.Bootstrap)
	if err != nil {
		return err
	}
	if s.cfg.InitialIndex == 0 {
		return s.bootstrap(configuration)
	}
	durable, err := s.callDurable()
	if err != nil {
		return err
	}
	m := &snapshotMeta{index: s.cfg.InitialIndex, term: 1, configurationIndex: s.cfg.InitialIndex, durable: durable, configuration: configuration}
	return s.snapshots.set(m)
}

// check completes an interrupted bootstrap and verifies that the log, the snapshot metadata and the
// state machine are consistent.
func (s *store) check() error {
	first, last, err := s.log.bounds()
	if err != nil {
		return err
	}
	applied := s.cfg.Machine.Applied()
	var base, durable uint64
	if m := s.snapshots.current.Load(); m != nil {
		base, durable = m.index, m.durable
		if applied < m.durable {
			return fmt.Errorf("%w: the state machine is at index %d, but index %d was durable", ErrLostState, applied, m.durable)
		}
		if err := s.votes.raiseTerm(m.term); err != nil {
			return err
		}
	}
	// An entry is durable before it is applied. Only a snapshot, which may be ahead of its index, bypasses the log.
	if end := max(last, base, durable); applied > end && !s.blank() {
		return fmt.Errorf("%w: the state machine is at index %d, but the Raft log ends at %d, so the log is an outdated copy; "+
			"use the log that the node has written last, or replace the node", ErrLostState, applied, end)
	}
	if last == 0 {
		return nil
	}
	if first > base+1 || last < base {
		return fmt.Errorf("%w: the log holds entries %d to %d, but the last snapshot is at index %d", ErrLostState, first, last, base)
	}
	var entry raft.Log
	if err := s.log.GetLog(last, &entry); err != nil {
		return err
	}
	return s.votes.raiseTerm(entry.Term)
}

// finishInstall installs a spool left by a crash, before Raft starts. The state may be old, new or
// a mix of both.
func (s *store) finishInstall() error {
	sp, err := openSpool(s.snapshots.spoolPath())
	if err != nil || sp == nil {
		return err
	}
	s.logger.Warn().Uint64("index", sp.snapMeta.index).Msg("resuming an interrupted snapshot installation")
	return s.install(sp, sp.stream(), true)
}

// install installs a spool and closes it. It restores the state from stream if restore is set,
// makes it durable, writes the snapshot metadata, drops the log and removes the spool last. Every
// step is idempotent. The log is obsolete because it precedes the snapshot, is in doubt, or belongs
// to a lost state (see recordDiscardedLog).
func (s *store) install(sp *spool, stream io.Reader, restore bool) error {
	var err error
	if restore {
		err = catchPanic(func() error { return s.cfg.Machine.Restore(stream, sp.snapMeta.index) })
	}
	if err = errors.Join(err, sp.close()); err != nil {
		return fmt.Errorf("restoring the snapshot at index %d: %w", sp.snapMeta.index, err)
	}
	if sp.snapMeta.durable, err = s.callDurable(); err != nil {
		return err
	}
	if err := s.snapshots.set(sp.snapMeta); err != nil {
		return err
	}
	if err := s.recordDiscardedLog(sp.snapMeta); err != nil {
		return err
	}
	if err := s.log.drop(); err != nil {
		return err
	}
	if err := remove(s.snapshots.spoolPath()); err != nil {
		return err
	}
	s.progress.advance(max(sp.snapMeta.index, s.cfg.Machine.Applied()))
	s.logger.Info().Uint64("index", sp.snapMeta.index).Msg("a snapshot was installed")
	return nil
}

func (s *store) callDurable() (index uint64, err error) {
	err = catchPanic(func() (err error) {
		index, err = s.cfg.Machine.Durable()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("making the state durable: %w", err)
	}
	return index, nil
}

// recordDiscardedLog records the end of a log that extends past the snapshot that replaces a lost
// state, because its acknowledgements still count. A log that conflicts with the snapshot's last
// entry is not recorded: it was never committed from there on.
func (s *store) recordDiscardedLog(m *snapshotMeta) error {
	first, last, err := s.log.bounds()
	if err != nil || last <= m.index {
		return err
	}
	if first <= m.index {
		var e raft.Log
		if err := s.log.GetLog(m.index, &e); err != nil || e.Term != m.term {
			return err
		}
	}
	had, err := saveDiscardedEnd(s.votes, s.lastPosition())
	if err == nil {
		s.discardedEnd.Store(&had)
	}
	return err
}

// behindDiscardedLog reports whether the log is still shorter than a log discarded here. Until it
// catches up, its configuration may date from a time when this replica was the only voter. Raft
// would then elect it by its own vote alongside the real leader. So the replica does not campaign
// and waits for a leader indefinitely.
func (s *store) behindDiscardedLog() bool { return s.discardedEnd.Load().after(s.lastPosition()) }

// blank reports whether the replica has no entry and no snapshot. It may have been destroyed and
// recreated, so it must not vote: a peer may still rely on its predecessor's promises.
func (s *store) blank() bool {
	_, last, err := s.log.bounds()
	return err == nil && last == 0 && s.snapshots.index() == 0
}

// lastForMachine returns the index of the last entry up to index that reaches the state machine.
// No-ops and barriers do not.
func (s *store) lastForMachine(index uint64) uint64 {
	for ; index > 0; index-- {
		var entry raft.Log
		if err := s.log.GetLog(index, &entry); err != nil || entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			return index // An entry that is no longer in the log was compacted, and therefore applied.
		}
	}
	return 0
}

// checkNoConfigChangeAfter returns ErrNotReady if the log has a membership change after index. It
// does not wait with a barrier, because the state machine never sees one and reads would then block
// until the next write.
func (s *store) checkNoConfigChangeAfter(index uint64) error {
	_, last, err := s.log.bounds()
	for index++; err == nil && index <= last; index++ {
		var entry raft.Log
		if err = s.log.GetLog(index, &entry); err == nil && entry.Type == raft.LogConfiguration {
			return fmt.Errorf("%w: the last membership change is not committed yet", ErrNotReady)
		}
	}
	return err
}

func (s *store) entryTerm(index uint64) (uint64, bool) {
	if m := s.snapshots.current.Load(); m != nil && m.index == index {
		return m.term, true
	}
	var entry raft.Log
	if err := s.log.GetLog(index, &entry); err != nil {
		return 0, false
	}
	return entry.Term, true
}

// lastPosition returns the position of the last log entry, or of the snapshot if the log is empty.
func (s *store) lastPosition() logPosition {
	last, err := s.log.LastIndex()
	if err != nil || last == 0 {
		last = s.snapshots.index()
	}
	term, _ := s.entryTerm(last)
	return logPosition{term, last}
}

// bootstrap writes the initial configuration entry. Unlike raft.BootstrapCluster it writes the
// entry before the term, so that Open can complete the work after a crash in between.
func (s *store) bootstrap(c raft.Configuration) error {
	if err := s.log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}); err != nil {
		return err
	}
	return s.votes.raiseTerm(1)
}
