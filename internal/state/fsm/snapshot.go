package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A snapshot stream consists of the magic with the format, the partition's State, a CRC-32C of
// these, every key and value of the range, an empty key, and a CRC-32C of the whole stream. The
// header has its own checksum because its range determines what is deleted before the rest is read.
// The stream omits the expiry index and the key index, which the receiver rebuilds from the current
// records.

const (
	snapshotMagic = "KAHS\x01"
	// ingestedMagic marks a header whose keys are already in this store (see Ingest). It is never
	// sent.
	ingestedMagic = "KAHP\x01"
)

// ErrSnapshot is returned for a truncated or corrupt snapshot stream. No part of it can be trusted.
var ErrSnapshot = errors.New("snapshot stream is truncated or corrupt")

// keyRange is the range [lo, hi) of storage keys.
type keyRange struct{ lo, hi []byte }

func rangeOf(k storage.Kind, sp op.Space, from, to op.Position) keyRange {
	lo, hi := storage.Bounds(k, sp, from, to)
	return keyRange{lo, hi}
}

func (r keyRange) holds(key []byte) bool {
	return bytes.Compare(key, r.lo) >= 0 && bytes.Compare(key, r.hi) < 0
}

func (r keyRange) isHistory() bool { return storage.Kind(r.lo[0]) == storage.KindHistory }

// ranges returns the storage key ranges of a partition or the meta group. The first is the
// deduplication table. Snapshots copy them and checksums cover them, so they must hold no node-local
// data.
func ranges(id uint32, s *State) (all []keyRange) {
	requestIDs := storage.AppendPartition(nil, id, whatDedup)
	all = []keyRange{{requestIDs, storage.PrefixEnd(nil, requestIDs)}}
	if id == Meta {
		lo := []byte{byte(storage.KindMeta)}
		return append(all, keyRange{lo, storage.PrefixEnd(nil, lo)})
	}
	for _, k := range []storage.Kind{storage.KindCurrent, storage.KindHistory, storage.KindIntent, storage.KindChunk} {
		for _, sp := range op.DataSpaces {
			all = append(all, rangeOf(k, sp, s.From, s.To))
		}
	}
	return append(all, rangeOf(storage.KindRecord, 0, s.From, s.To))
}

// writePairs writes the keys and values in the ranges of a partition. It calls pace with the size of
// each pair, and stops if that fails.
func writePairs(out *streamWriter, r mvcc.Reader, id uint32, s *State, pace func(bytes int) error) error {
	for _, span := range ranges(id, s) {
		err := r.Scan(span.lo, span.hi, false, false, func(key, value []byte) (bool, error) {
			out.pair(key, value)
			return true, cmp.Or(out.err, pace(len(key)+len(value)))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// errReplaced means that a snapshot is being applied, so there is no consistent state to send. The
// sender is no longer the leader in that case.
var errReplaced = errors.New("cannot send a snapshot while another is being applied")

// Snapshot writes the partition's state as of one applied index, and returns that index. After an error the
// stream lacks its end, so no receiver accepts it.
func (m *Machine) Snapshot(w io.Writer) (index uint64, err error) {
	before, _ := m.Stable()
	snap := m.store.Snapshot()
	defer snap.Close()
	if after, whole := m.Stable(); !whole || after != before {
		return 0, errReplaced
	}
	s, ok, err := LoadState(snap, m.id)
	if err != nil {
		return 0, err
	}
	if !ok {
		return 0, fmt.Errorf("cannot take a snapshot of partition %d: it is not in the store", m.id)
	}
	out := newStreamWriter(w)
	out.header(snapshotMagic, &s)
	if err := writePairs(out, snap, m.id, &s, func(int) error { return nil }); err != nil {
		return 0, err
	}
	if err := out.live.compare(&s); err != nil {
		return 0, miscountedCopy(m.id, err)
	}
	out.bytes(nil)
	return s.Index, out.end()
}

// ReadHeader reads the State at the start of a snapshot stream.
func ReadHeader(r io.Reader) (State, error) { return newStreamReader(r).header() }

// ReservedBy returns the id of another replica in the store that reserves part of a range, ignoring
// those in except. It returns id if there is none.
func ReservedBy(store *storage.Store, id uint32, from, to op.Position, except ...Subsumed) (by uint32, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	return reservedBy(snap, id, from, to, except...)
}

// InvalidateReads makes reads in flight fail, as Restore does. Call it on a stopped replica before
// destroying it.
func (m *Machine) InvalidateReads() { m.restores.Add(1) }

// Stable reports whether no snapshot is being applied, and returns the restore count. A storage
// snapshot is consistent if calls before and after it return true and the same count.
func (m *Machine) Stable() (restored uint64, whole bool) {
	restored = m.restored.Load()
	return restored, m.restores.Load() == restored
}

// Restores returns how often Restore or Ingest has started to change the store. A storage snapshot
// is consistent if the count did not change between a time when neither was running and a time
// after the snapshot was taken.
func (m *Machine) Restores() uint64 { return m.restores.Load() }
