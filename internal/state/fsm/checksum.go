package fsm

import (
	"crypto/sha256"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Digest is the checksum of a replica's state.
type Digest [sha256.Size]byte

// ChecksumSnapshot is a replica's state as of the end of an entry that contains an op.Checksum. It pins a
// storage snapshot, so hashing it does not delay the log.
type ChecksumSnapshot struct {
	Index, Epoch uint64

	machine  *Machine
	restores uint64
	snap     *storage.Snapshot
}

// captureChecksumSnapshot passes the state that was just committed to the observer. It must run before the
// state is published: once a freeze is visible, the neighbour may take over the data.
func (m *Machine) captureChecksumSnapshot(s *State) {
	if m.OnChecksum != nil && !s.Empty {
		m.OnChecksum(&ChecksumSnapshot{Index: s.Index, Epoch: s.Epoch, machine: m, restores: m.Restores(), snap: m.store.Snapshot()})
	}
}

// checksum ends the storage batch after the current entry, and requests a storage snapshot of it.
func (a *applier) checksum() op.Result {
	a.checksumWanted = true
	return op.Result{Done: true, Rev: a.entry.Index}
}

// Digest hashes what a Raft snapshot of the state would contain: the partition's record and every pair
// in its key ranges. It calls pace with the size of each pair, and stops if that fails.
func (cs *ChecksumSnapshot) Digest(pace func(bytes int) error) (d Digest, err error) {
	id := cs.machine.id
	s, found, err := LoadState(cs.snap, id)
	if err != nil {
		return d, err
	}
	if !found || s.Index != cs.Index {
		return d, fmt.Errorf("the store does not hold partition %d at index %d", id, cs.Index)
	}
	h := sha256.New()
	out := newStreamWriter(h)
	out.bytes(s.encode())
	if err := writePairs(out, cs.snap, id, &s, pace); err != nil {
		return d, err
	}
	err = out.w.Flush()
	return Digest(h.Sum(nil)), err
}

// Current reports whether the replica's state still derives from this one, which it does until a
// Raft snapshot replaces it or it is discarded or destroyed. It may be called after Close.
func (cs *ChecksumSnapshot) Current() bool { return cs.machine.Restores() == cs.restores }

// Close releases the storage snapshot.
func (cs *ChecksumSnapshot) Close() { cs.snap.Close() }

// Discard marks a stopped replica as uninitialised, so that it serves nothing and waits for a
// snapshot when it is opened again. Its data stays until that snapshot replaces it. The replica must
// not be frozen, because its neighbour may need the data at any moment. Call InvalidateReads first.
func (m *Machine) Discard() error {
	s := m.State()
	s.Empty = true
	b := m.store.NewBatch()
	defer b.Discard()
	saveState(b, m.id, &s)
	if err := b.Commit(); err != nil {
		return err
	}
	return m.loader().clear(ranges(m.id, &s)[0]) // Open would fail on a damaged deduplication table.
}
