package fsm

import (
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A split moves no data, because storage keys contain no partition id. In one batch, the parent's
// range is cut and the child gets its own record. Everything that belongs to a key follows its
// range: versions, locks, sequences and their idempotency records, expiry times, intents and
// transaction records.
//
// State that does not belong to a key is handled as follows:
//
//   - The safe point is copied, because GC has run on both sides.
//   - The version and the pending flushes are copied. Each side keeps the lease clock of its keys.
//   - The live key counters restart at 0 until a Recount supplies their base. Counting takes too
//     long to do in the log. Intents are few and are counted at once.
//   - The deduplication table stays with the parent. Request ids are per partition, and a retry
//     goes to the parent again. In the child, the rows would match the ids of unrelated messages.

// childrenMax is the number of recent children that the record keeps, to redirect requests for keys
// that have moved.
const childrenMax = 16

// Child is a part of the range that was split off.
type Child struct {
	ID       uint32
	From, To op.Position
	Epoch    uint64 // the epoch of parent and child after the split
}

// split gives the end of the range to a child.
func (a *applier) split(b *entryBatch, o *op.Split) (op.Result, error) {
	s, at := &a.next, op.Position{Slot: o.At.Slot, Name: clip(o.At.Name)}
	if o.Epoch != s.Epoch || o.Child == Meta || !s.Splits(at) {
		return op.Result{Rev: s.Epoch}, nil
	}
	intents, err := countIntents(b, at, s.To)
	if err != nil {
		return op.Result{}, err
	}
	child := State{Index: ChildIndex, Term: ChildTerm, Epoch: s.Epoch + 1, From: at, To: s.To, Last: s.Last, Safe: s.Safe,
		Intents: intents, Uncounted: true, Version: s.Version}
	s.Flushes.Uncounted = s.flushing()
	child.Flushes = s.Flushes
	child.Leases = s.Leases.split(at)
	given := Child{ID: o.Child, From: at, To: s.To, Epoch: child.Epoch}
	s.To, s.Epoch, s.RangeIndex = at, child.Epoch, a.entry.Index
	s.Intents -= intents
	s.Live, s.Uncounted = [spaces]int64{}, true
	clear(s.DatabaseKeys[:])
	s.Children = append(s.Children[max(0, len(s.Children)+1-childrenMax):len(s.Children):len(s.Children)], given)
	if err := a.createChild(b, &child, o.Child); err != nil {
		return op.Result{}, err
	}
	a.rangeChanged = true
	return op.Result{Done: true, Rev: s.Epoch}, nil
}

// createChild writes the child's record if this node is to have a replica of it. Otherwise it
// writes a tombstone, so that the child's data is cleared.
func (a *applier) createChild(b *entryBatch, s *State, id uint32) error {
	if _, found, err := LoadState(b, id); err != nil || found {
		if found {
			err = fmt.Errorf("cannot split partition %d off partition %d: it already exists in the store", id, a.id)
		}
		return err
	}
	_, destroyed, err := LoadTombstone(b, id)
	if err != nil {
		return err
	}
	if a.entry.Member && !destroyed {
		saveState(b, id, s)
		saveSplitRecord(b, &SplitRecord{ID: id, Parent: a.id, Members: a.entry.Members})
		a.cache.passOn(id)
	} else {
		saveTombstone(b, &Tombstone{ID: id, From: s.From, To: s.To})
	}
	a.children = append(a.children, id)
	return nil
}

// Splits reports whether the range can be split at a position.
func (s *State) Splits(at op.Position) bool {
	return at.Slot < op.Slots && Compare(at, s.From) > 0 && (IsEnd(s.To) || Compare(at, s.To) < 0)
}

// recount adds the number of keys that existed when the counters were reset. From cluster version
// 2 on, the corrections of State.DatabaseKeys follow those of State.Live.
func (a *applier) recount(o *op.Recount) op.Result {
	s := &a.next
	if o.Epoch != s.Epoch || !s.Uncounted || len(o.Live) != spaces && len(o.Live) != spaces+len(s.DatabaseKeys) {
		return op.Result{}
	}
	for i, n := range o.Live[:spaces] {
		s.Live[i] += n
	}
	for i, n := range o.Live[spaces:] {
		s.DatabaseKeys[i] += n
	}
	s.Uncounted = false
	return op.Result{Done: true}
}

// Recount returns the operation that completes the live key counters after a split, or nil if they
// are complete. It scans the whole range and may run concurrently with anything else.
func (m *Machine) Recount() (*op.Recount, error) {
	snap := m.store.Snapshot()
	defer snap.Close()
	s, found, err := LoadState(snap, m.id)
	if err != nil || !found || !s.Uncounted {
		return nil, err
	}
	o := &op.Recount{Epoch: s.Epoch, Live: make([]int64, spaces)}
	keys, err := mvcc.CountDatabases(snap, s.From, s.To)
	if err != nil {
		return nil, err
	}
	o.Live[op.SpaceKey] = -s.Live[op.SpaceKey]
	for db, n := range keys {
		o.Live[op.SpaceKey] += n
		if db > 0 && s.Version >= op.V2 {
			o.Live = append(o.Live, n-s.DatabaseKeys[db-1])
		}
	}
	for sp := op.SpaceKey + 1; int(sp) < spaces; sp++ {
		n, err := mvcc.CountCurrent(snap, sp, s.From, s.To)
		if err != nil {
			return nil, err
		}
		o.Live[sp] = n - s.Live[sp]
	}
	return o, nil
}

func (a *applier) fence(o *op.Fence) op.Result {
	if o.Epoch != a.next.Epoch {
		return op.Result{Rev: a.next.Epoch}
	}
	a.next.Epoch++
	return op.Result{Done: true, Rev: a.next.Epoch}
}

func countIntents(r mvcc.Reader, from, to op.Position) (n int64, err error) {
	for _, sp := range op.DataSpaces {
		lo, hi := storage.Bounds(storage.KindIntent, sp, from, to)
		err = storage.ScanLive(r, lo, hi, func(_, _ []byte) (bool, error) { n++; return true, nil })
		if err != nil {
			break
		}
	}
	return n, err
}
