package fsm

import (
	"fmt"
	"io"
)

// Restore replaces the partition's state with a snapshot that is not older. If it fails or the
// process exits, the range is inconsistent, and the caller must run Restore again from the
// beginning before anything else. The caller therefore keeps the stream until Restore succeeds.
// Restore is idempotent.
//
// The stream's index is that of its last command. It can be above the index in the Raft snapshot
// metadata, because the stream is produced on demand, or below it, because Raft also counts entries
// that are not commands.
//
// If the stream's range is larger than the partition's, no other replica in the store may reserve
// any of it. The caller must first remove the replicas that the stream lists as subsumed.
//
// A frozen partition can be subsumed at any moment, so its data must stay intact. A snapshot that
// is frozen for the same attempt has the same data, and Restore replaces only the record and the
// deduplication table. A partition that was already subsumed is not restored.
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
			wanted, former = 1, nil // only the deduplication table
		}
	}
	m.restores.Add(1)
	m.raiseSafe(s.Safe)
	m.raiseVersion(s.Version)
	m.cache.clear()
	if !in.ingested {
		if err := m.loader().clearAll(&before, former); err != nil {
			return err
		}
		if before.Empty && before.Index > 0 && m.id != Meta {
			if err := m.loader().clearIndexes(&before); err != nil {
				return err
			}
		}
		if err := m.loader().ingestRanges(in, &s, all, wanted); err != nil {
			return err
		}
	}
	if err := m.installState(&s); err != nil {
		return err
	}
	m.restored.Store(m.restores.Load()) // this also covers earlier restores that failed
	if m.OnRange != nil {
		m.OnRange(RangeChange{Before: before})
	}
	m.notifyMeta()
	return nil
}

// installState saves and publishes a state whose data is already in the store.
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
