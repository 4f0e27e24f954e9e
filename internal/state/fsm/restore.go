package fsm

import (
	"fmt"
	"io"
)

// Restore replaces the partition's state by a snapshot that is not older. When it fails in the middle, or the process ends, the
// range is not to be trusted and Restore is to be run again, from the beginning, before anything else; the caller keeps the
// stream until it has succeeded. Running it once more than needed does no harm.
//
// The stream's index is that of its last command. It may be above that of the marker it was sent for, for a stream is made when
// it is needed, and below it, for Raft counts entries that are no commands.
//
// Where the stream's range is more than the partition's, no other replica in the store may claim any of that: those that the stream
// names as absorbed have to be removed before.
//
// A partition that is frozen may be taken over at any moment. So nothing that it has is replaced by a state that is frozen for the
// same, which has the same; only what its log has changed since is. One that was taken over is not restored.
func (m *Machine) Restore(r io.Reader) error {
	in := newStreamReader(r)
	s, err := in.header()
	if err != nil {
		return err
	}
	before := m.State()
	if s.Index < before.Index && !before.Empty {
		return fmt.Errorf("cannot apply a snapshot at index %d to partition %d: it has already applied index %d",
			s.Index, m.id, before.Index)
	}
	all := ranges(m.id, &s)
	wanted, former := len(all), ranges(m.id, &before)
	defer m.applier.mergeLocks.unlockAll()
	if before.Frozen.By != 0 {
		m.applier.mergeLocks.lock(m.id)
		if over, err := m.isSubsumed(); err != nil || over {
			return err
		}
		if s.Frozen == before.Frozen {
			wanted, former = 1, nil // the numbers
		}
	}
	m.restores.Add(1)
	m.raiseSafe(s.Safe)
	m.applier.txns.clear()
	m.cache.clear()
	if !in.ingested {
		if err := m.clearAll(former); err != nil {
			return err
		}
		if err := m.ingestRanges(in, all, wanted); err != nil {
			return err
		}
	}
	if err := m.installState(&s); err != nil {
		return err
	}
	m.restored.Store(m.restores.Load()) // those that have failed before are made up for
	if f := m.rangeObserver.Load(); f != nil {
		(*f)(RangeChange{Before: before})
	}
	m.notifyMeta()
	return nil
}

// installState takes over a state whose data are in the store.
func (m *Machine) installState(s *State) error {
	b := m.store.NewBatch()
	defer b.Discard()
	saveState(b, m.id, s)
	if err := b.Commit(); err != nil {
		return err
	}
	snap := m.store.Snapshot()
	defer snap.Close()
	n, err := loadDedupTable(snap, m.id)
	if err != nil {
		return err
	}
	m.applier.dedup = n
	m.state.Store(s)
	m.notified.Store(s)
	return nil
}
