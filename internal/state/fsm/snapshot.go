package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A snapshot stream is: magic and format, the partition's state, a checksum (CRC-32C) of these, then every key and value of its
// range, then an empty key, and the checksum of all of it. The state has one of its own, for its range says what is deleted
// before the rest is read. Due times and the list of names are not in it: they are made from the current versions again.

const (
	snapshotMagic = "KAHS\x01"
	ingestedMagic = "KAHP\x01" // of a head alone, whose keys are in this store: see Preload. It is never sent
)

// ErrSnapshot says that a snapshot stream is cut or damaged. Nothing of it may be trusted.
var ErrSnapshot = errors.New("snapshot stream is truncated or corrupt")

// keyRange is a run of stored keys.
type keyRange struct{ lo, hi []byte }

func (r keyRange) holds(key []byte) bool {
	return bytes.Compare(key, r.lo) >= 0 && bytes.Compare(key, r.hi) < 0
}

// ranges are the stored keys that belong to a partition's range, or to the meta group.
func ranges(id uint32, s *State) (all []keyRange) {
	requestIDs := storage.AppendPartition(nil, id, whatDedup)
	all = []keyRange{{requestIDs, storage.PrefixEnd(nil, requestIDs)}}
	if id == Meta {
		lo := []byte{byte(storage.KindMeta)}
		return append(all, keyRange{lo, storage.PrefixEnd(nil, lo)})
	}
	for _, k := range []storage.Kind{storage.KindCurrent, storage.KindHistory, storage.KindIntent, storage.KindChunk} {
		for sp := op.SpaceKey; int(sp) < spaces; sp++ {
			lo, hi := storage.Bounds(k, sp, s.From, s.To)
			all = append(all, keyRange{lo, hi})
		}
	}
	lo, hi := storage.Bounds(storage.KindRecord, 0, s.From, s.To)
	return append(all, keyRange{lo, hi})
}

// errReplaced: the state is being replaced by a snapshot, so that there is none to send. Who sends one leads no more.
var errReplaced = errors.New("cannot send a snapshot while another is being applied")

// Snapshot writes the partition's state, as of one applied index, which it returns.
func (m *Machine) Snapshot(w io.Writer) (index uint64, err error) {
	before, _ := m.Whole()
	snap := m.store.Snapshot()
	defer snap.Close()
	if after, whole := m.Whole(); !whole || after != before {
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
	for _, r := range ranges(m.id, &s) {
		err := snap.Scan(r.lo, r.hi, false, false, func(key, value []byte) (bool, error) {
			out.bytes(key)
			out.bytes(value)
			return out.err == nil, out.err
		})
		if err != nil {
			return 0, err
		}
	}
	out.bytes(nil)
	return s.Index, out.end()
}

// Head reads the state that a snapshot stream is of from its beginning.
func Head(r io.Reader) (State, error) { return newStreamReader(r).header() }

// Claimed is the id of another partition that claims some of a range in the store, except of replicas that were absorbed; id itself when
// there is none.
func Claimed(store *storage.Store, id uint32, from, to op.Position, except ...Absorbed) (by uint32, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	return reservedBy(snap, id, from, to, except...)
}

// Leave makes reads that are under way find that what they look at is not to be trusted, as a Restore does. It is for a replica that
// is stopped and about to be removed.
func (m *Machine) Leave() { m.restores.Add(1) }

// Whole tells that the state is not being replaced, and what Restores was when it last had been. A storage snapshot that is taken between two
// calls that tell the same is of a whole state.
func (m *Machine) Whole() (restored uint64, whole bool) {
	restored = m.restored.Load()
	return restored, m.restores.Load() == restored
}

// Restores counts how often Restore or Preload has begun to change the store. A storage snapshot is of a whole state if the count has not
// changed from a time at which none was under way until after the snapshot was taken.
func (m *Machine) Restores() uint64 { return m.restores.Load() }
