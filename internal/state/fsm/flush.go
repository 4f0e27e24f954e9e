package fsm

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// flushesMax limits the flushes that a partition's record keeps.
const flushesMax = 16

// FlushState describes the flushes whose keys are hidden but not all deleted yet (mvcc.Flush). A split
// copies it. A partition takes no part in a merge until its leader has ended them.
type FlushState struct {
	Pending mvcc.Flushes
	// Changes counts the changes of Pending.
	Changes uint64
	// Hidden is the number of hidden keys in each database. State.Live includes them.
	Hidden [op.Databases]int64
	// Uncounted is set if Hidden is wrong, because the live key counters were incomplete at a flush or
	// the partition has split since.
	Uncounted bool
}

// ReadEpoch rises when the range or the pending flushes change. A read from a storage snapshot is valid
// only if ReadEpoch is the same before the snapshot and after the read.
func (s *State) ReadEpoch() uint64 { return s.Epoch + s.Flushes.Changes }

// ReadEpoch returns State().ReadEpoch().
func (m *Machine) ReadEpoch() uint64 { return m.state.Load().ReadEpoch() }

// Flushing reports whether the partition has pending flushes.
func (m *Machine) Flushing() bool { return m.state.Load().flushing() }

func (s *State) flushing() bool { return len(s.Flushes.Pending) > 0 }

// visibleKeys is keysByDatabase without the hidden keys, as far as they are counted.
func (s *State) visibleKeys() [op.Databases]int64 {
	keys := s.keysByDatabase()
	if s.Flushes.Uncounted {
		return keys
	}
	for db, hidden := range s.Flushes.Hidden {
		keys[db] -= hidden
	}
	return keys
}

// countChange updates Hidden. A transaction that committed before a flush may be resolved after it, so a
// new version can be hidden too.
func (f *FlushState) countChange(c *mvcc.Change) {
	if c.WasFlushed {
		f.Hidden[op.DatabaseOf(c.Name.Key)]--
	}
	if !c.Record.Deleted && f.Pending.HiddenAt(c.Name, c.Record.TS) != 0 {
		f.Hidden[op.DatabaseOf(c.Name.Key)]++
	}
}

func (a *applier) beginFlush(b *entryBatch, o *op.BeginFlush, ts op.Timestamp) (op.Result, error) {
	s, f := &a.next, &a.next.Flushes
	if len(f.Pending) >= flushesMax {
		return op.Result{}, nil
	}
	res, err := keysWithIntents(b, s, o.Databases)
	if err != nil || !res.Done {
		return op.Result{}, err
	}
	if err := b.checkResultRoom(op.ResultSize(&res)); err != nil {
		return op.Result{}, err
	}
	f.Pending = append(slices.Clip(f.Pending), mvcc.Flush{At: ts, Databases: o.Databases})
	f.Changes++
	f.Uncounted = f.Uncounted || s.Uncounted
	for db, keys := range s.keysByDatabase() {
		if o.Databases.Has(op.DB(db)) {
			f.Hidden[db] = keys
		}
	}
	a.flushed = true
	return res, nil
}

// keysWithIntents lists the keys of some databases that have intents. The result is Done unless there
// are too many.
func keysWithIntents(r mvcc.Reader, s *State, databases op.DatabaseSet) (res op.Result, err error) {
	size := 0
	err = mvcc.Intents(r, op.SpaceKey, s.From, func(i op.Intent) (bool, error) {
		if !InRange(i.Name.Key, s.From, s.To) {
			return false, nil
		}
		if databases.Has(op.DatabaseOf(i.Name.Key)) {
			res.Items = append(res.Items, op.Item{Key: i.Name.Key})
			size += mvcc.RowBytes + len(i.Name.Key)
		}
		return size <= foundBytesMax, nil
	})
	res.Done = size <= foundBytesMax
	return res, err
}

func (a *applier) endFlush(o *op.EndFlush) op.Result {
	f := &a.next.Flushes
	f.Pending = slices.DeleteFunc(slices.Clone(f.Pending), func(p mvcc.Flush) bool { return p.At <= o.UpTo })
	f.Changes++
	if len(f.Pending) == 0 {
		*f = FlushState{Changes: f.Changes}
	}
	return op.Result{Done: true}
}

// These limits bound one page of HiddenKeys.
const (
	hiddenKeysMax  = 512
	hiddenBytesMax = 256 << 10
	hiddenRowsMax  = 16384
)

// HiddenKeys returns the deletions for one page of the keys that the flushes of s hide. The page starts
// at the storage key from, or at the start of the range if that is nil. next is the start of the next
// page, or nil at the end of the range.
func HiddenKeys(r mvcc.Reader, s *State, from []byte) (deletes []op.Op, next []byte, err error) {
	lo, hi := storage.Bounds(storage.KindCurrent, op.SpaceKey, s.From, s.To)
	if from != nil {
		lo = from
	}
	rows, size := 0, 0
	stop := func(n op.Name) bool {
		rows++
		if rows > hiddenRowsMax || len(deletes) == hiddenKeysMax || size >= hiddenBytesMax {
			next = storage.AppendCurrent(nil, n)
		}
		return next != nil
	}
	err = s.Flushes.Pending.FindHidden(r, lo, hi, stop, func(n op.Name, current op.Timestamp) {
		deletes = append(deletes, &op.DeleteExpired{Name: n, TS: current})
		size += len(n.Key)
	})
	return deletes, next, err
}
