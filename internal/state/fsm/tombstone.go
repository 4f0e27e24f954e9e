package fsm

import (
	"errors"
	"fmt"
	"sync/atomic"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// whatTombstone is the key suffix of a replica tombstone. The tombstone is never deleted. It stops
// this node from bootstrapping the group again with its initial peers, which could form a second
// quorum. The replica can come back only through the current leader.
const whatTombstone byte = 2

// ErrClearing is returned while the data of a destroyed replica has not been deleted yet.
var ErrClearing = errors.New("the data of a destroyed replica is still being deleted")

// Tombstone is the record that a destroyed replica leaves in the store.
type Tombstone struct {
	ID       uint32
	From, To op.Position // the range that the replica owned
	Cleared  bool        // the replica's data has been deleted
	// Subsumed is set if the left neighbour has taken over the range. The replica is then never
	// created again, and Cleared refers only to its deduplication table.
	Subsumed bool
}

// reservesRange reports whether the store may still hold the replica's data in its range.
func (g *Tombstone) reservesRange() bool { return !g.Cleared && !g.Subsumed }

// Destroy replaces a replica's record with a tombstone. Its data stays until Clear. The replica
// must no longer be in use.
func Destroy(store *storage.Store, id uint32) error {
	b := store.NewBatch()
	defer b.Discard()
	s, ok, err := LoadState(b, id)
	if err != nil || !ok {
		return err
	}
	saveTombstone(b, &Tombstone{ID: id, From: s.From, To: s.To})
	b.Delete(storage.AppendPartition(nil, id, whatState))
	b.Delete(storage.AppendPartition(nil, id, whatSplitRecord))
	return b.Commit()
}

// Clear deletes the data of a destroyed replica and returns the number of bytes deleted. No other
// replica in the store may own any part of its range.
func Clear(store *storage.Store, id uint32) (freed int64, err error) {
	snap := store.Snapshot()
	g, ok, err := LoadTombstone(snap, id)
	snap.Close()
	if err != nil || !ok || g.Cleared {
		return 0, err
	}
	loader := rangeLoader{store, new(atomic.Int64)}
	s := &State{From: g.From, To: g.To}
	all := ranges(id, s)
	if g.Subsumed {
		all = all[:1] // only the deduplication table
	}
	if err := loader.clearAll(s, all); err != nil {
		return 0, err
	}
	g.Cleared = true
	b := store.NewBatch()
	defer b.Discard()
	saveTombstone(b, &g)
	return loader.freed.Load(), b.Commit()
}

// Tombstones lists the replica tombstones in a store.
func Tombstones(store *storage.Store) (all []Tombstone, err error) {
	snap := store.Snapshot()
	defer snap.Close()
	err = scanRows(snap, whatTombstone, func(id uint32, value []byte) error {
		g, err := decodeTombstone(id, value)
		all = append(all, g)
		return err
	})
	return all, err
}

// LoadTombstone reads the replica tombstone of a partition, if it has one.
func LoadTombstone(r mvcc.Reader, id uint32) (g Tombstone, found bool, err error) {
	v, found, err := r.Get(storage.AppendPartition(nil, id, whatTombstone))
	if err != nil || !found {
		return g, false, err
	}
	g, err = decodeTombstone(id, v)
	return g, true, err
}

func (g *Tombstone) visit(w *codec.Wire) {
	format := byte(stateFormat)
	w.Byte(&format)
	w.Require(format == stateFormat)
	visitFlags(w, &g.Cleared, &g.Subsumed)
	visitAll(w, &g.From, &g.To)
}

func saveTombstone(b mvcc.Batch, g *Tombstone) {
	b.Set(storage.AppendPartition(nil, g.ID, whatTombstone), codec.Encode(nil, g.visit))
}

func decodeTombstone(id uint32, v []byte) (Tombstone, error) {
	g := Tombstone{ID: id}
	if err := decodeRow(v, g.visit); err != nil {
		return Tombstone{}, fmt.Errorf("the replica tombstone of partition %d: %w", id, err)
	}
	return g, nil
}
