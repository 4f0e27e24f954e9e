package fsm

import (
	"errors"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// whatTombstone is what is left under the id of a partition whose replica was removed from this store. It stays for ever: who finds
// it knows that the group may not be made anew here from its first members, only be filled by its leader.
const whatTombstone byte = 2

// ErrClearing says that what a removed replica left behind is still being cleared.
var ErrClearing = errors.New("the data of a destroyed replica is still being deleted")

// Grave is what is left of a removed replica.
type Grave struct {
	ID       uint32
	From, To op.Position // what it owned
	Cleared  bool        // nothing of that is in the store any more
	// Absorbed: its left neighbour has taken over what it owned, and it is never made here again. Cleared, then, is what it had beside that.
	Absorbed bool
}

// reservesRange tells whether what it owned may still be in the store as its own.
func (g *Grave) reservesRange() bool { return !g.Cleared && !g.Absorbed }

// Bury turns a partition's replica to a grave. Its data stays until Clear. Nobody may use the replica any more.
func Bury(store *storage.Store, id uint32) error {
	b := store.NewBatch()
	defer b.Discard()
	s, ok, err := LoadState(b, id)
	if err != nil || !ok {
		return err
	}
	saveTombstone(b, &Grave{ID: id, From: s.From, To: s.To})
	b.Delete(storage.AppendPartition(nil, id, whatState))
	b.Delete(storage.AppendPartition(nil, id, whatSplitRecord))
	return b.Commit()
}

// Clear deletes what a buried replica owned, and tells how many bytes of it are left to be reclaimed. No other replica in the store may own any of it.
func Clear(store *storage.Store, id uint32) (freed int64, err error) {
	snap := store.Snapshot()
	g, ok, err := LoadGrave(snap, id)
	snap.Close()
	if err != nil || !ok || g.Cleared {
		return 0, err
	}
	m := &Machine{store: store, id: id}
	all := ranges(id, &State{From: g.From, To: g.To})
	if g.Absorbed {
		all = all[:1] // its numbers
	}
	if err := m.clearAll(all); err != nil {
		return 0, err
	}
	g.Cleared = true
	b := store.NewBatch()
	defer b.Discard()
	saveTombstone(b, &g)
	return m.Freed(), b.Commit()
}

// Graves lists the graves in a store.
func Graves(store *storage.Store) (all []Grave, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	lo := []byte{byte(storage.KindPartition)}
	err = snap.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		id, what, _, err := storage.ParsePartition(key)
		if err != nil || what != whatTombstone {
			return err == nil, err
		}
		g, err := decodeTombstone(id, value)
		all = append(all, g)
		return err == nil, err
	})
	return all, err
}

// LoadGrave reads the replica tombstone of a partition, if it has one.
func LoadGrave(r mvcc.Reader, id uint32) (g Grave, found bool, err error) {
	v, found, err := r.Get(storage.AppendPartition(nil, id, whatTombstone))
	if err != nil || !found {
		return g, false, err
	}
	g, err = decodeTombstone(id, v)
	return g, true, err
}

func saveTombstone(b mvcc.Batch, g *Grave) {
	v := op.AppendPosition(op.AppendPosition([]byte{stateFormat, byte(flags(g.Cleared, g.Absorbed))}, g.From), g.To)
	b.Set(storage.AppendPartition(nil, g.ID, whatTombstone), v)
}

func decodeTombstone(id uint32, v []byte) (Grave, error) {
	if len(v) < 2 || v[0] != stateFormat || v[1] > 3 {
		return Grave{}, fmt.Errorf("the replica tombstone of partition %d: %w", id, mvcc.ErrDamaged)
	}
	r := codec.NewDecoder(clip(v[2:]))
	g := Grave{ID: id, Cleared: v[1]&1 != 0, Absorbed: v[1]&2 != 0, From: op.ReadPosition(r), To: op.ReadPosition(r)}
	if r.End() != nil {
		return Grave{}, fmt.Errorf("the replica tombstone of partition %d: %w", id, mvcc.ErrDamaged)
	}
	return g, nil
}
