package mvcc

import (
	"bytes"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Records are ordered by slot and then by name, so a range of names has a part in each of the 16,384 slots. A walk seeks
// from one part to the next. If most parts are empty, or a Flush hides their keys, an index can tell the occupied slots:
// the name index, or the change index since the flush. A query of a large range would cost more than it saves, so the
// walk counts the records that it has passed in vain, and limits each query in proportion to that count.
//
// The walk omits only slots in which the range has no name that is present or has an intent. Its results therefore do
// not depend on whether a query succeeds, and a log entry may use it.
const (
	// The first query follows passedFirst records, and the next one queryGrowth times as many.
	passedFirst = 4
	queryGrowth = 4
	// namesPerPassed and changesPerPassed are how many entries of each index cost about as much as a passed record.
	namesPerPassed   = 4
	changesPerPassed = 32
)

// walkRange is walkCurrent for the names of a range. It may also omit the names that a Flush hides at the timestamp.
func walkRange(r Reader, s *op.ScannedRange, at op.Timestamp, fn currentFunc) error {
	w := rangeWalk{r: r, s: s, at: at, flushedAt: lastFlush(r, s, at), queryAt: passedFirst}
	lo, hi := storage.Bounds(storage.KindCurrent, s.Space, s.From, s.To)
	return walkCurrent(r, lo, hi, at, func(n op.Name, value []byte) (to []byte, more bool, err error) {
		selected := InRange(s, n)
		if !selected || w.flushedAt != 0 && hasFlushTime(value) {
			if err := w.pass(); err != nil {
				return nil, false, err
			}
		}
		if selected && w.mayBeOccupied(n) {
			return fn(n, value)
		}
		next := w.after(n)
		to, _ = storage.Bounds(storage.KindCurrent, s.Space, next, op.Position{})
		return to, next.Slot < op.Slots, nil
	})
}

// rangeWalk is the state of walkRange.
type rangeWalk struct {
	r  Reader
	s  *op.ScannedRange
	at op.Timestamp
	// flushedAt is the timestamp of a Flush that hides all older versions in the range, or 0.
	flushedAt op.Timestamp
	// passed counts the records that were outside the range or hidden. The next query follows when it reaches queryAt.
	passed, queryAt int
	// occupied lists the occupied slots in order, followed by op.Slots. It is nil until a query has succeeded.
	occupied []uint16
}

// firstOccupied returns the first slot at or after a slot that may be occupied, or op.Slots.
func (w *rangeWalk) firstOccupied(slot uint16) uint16 {
	if w.occupied == nil {
		return slot
	}
	i, _ := slices.BinarySearch(w.occupied, slot)
	return w.occupied[i]
}

func (w *rangeWalk) mayBeOccupied(n op.Name) bool {
	return w.occupied == nil || w.firstOccupied(n.Slot()) == n.Slot()
}

// after returns the position at which the range may continue after a name that the walk omits.
func (w *rangeWalk) after(n op.Name) op.Position {
	first := w.s.Start
	if bytes.Compare(w.s.Prefix, first) > 0 {
		first = w.s.Prefix
	}
	slot := n.Slot()
	switch {
	case w.firstOccupied(slot) != slot:
	case op.DatabaseOf(w.s.Prefix) == 0 && op.DatabaseOf(n.Key) != 0:
		return op.Position{Slot: slot, Name: op.AfterDatabases()}
	case bytes.Compare(n.Key, first) < 0:
		return op.Position{Slot: slot, Name: first}
	}
	return op.Position{Slot: w.firstOccupied(slot + 1), Name: first}
}

// pass counts a record that the walk has read in vain, and queries the indexes if that is due.
func (w *rangeWalk) pass() (err error) {
	w.passed++
	if w.passed < w.queryAt || !storage.NameIndexed(w.s.Space) {
		return nil
	}
	w.queryAt *= queryGrowth
	var slots []uint16
	complete := false
	if w.flushedAt != 0 {
		slots, complete, err = w.slotsSinceFlush(changesPerPassed * w.passed)
	}
	if !complete && err == nil {
		slots, complete, err = w.slotsOfNames(namesPerPassed * w.passed)
	}
	if complete {
		slices.Sort(slots)
		w.occupied = append(slots, op.Slots)
	}
	return err
}

// slotsOfNames returns the slots of the range's names, unless the name index has more than limit of them.
func (w *rangeWalk) slotsOfNames(limit int) (slots []uint16, complete bool, err error) {
	for lo, hi := range NameRanges(w.s.Space, w.s.Prefix, w.s.Start, w.s.End) {
		err := w.r.WalkLive(lo, hi, w.at, func(key, _ []byte) (storage.Visit, error) {
			n, err := storage.ParseName(key)
			slots = append(slots, n.Slot())
			return storage.Visit{Stop: len(slots) > limit}, err
		})
		if err != nil || len(slots) > limit {
			return nil, false, err
		}
	}
	return slots, true, nil
}

// slotsSinceFlush returns the slots of the range's names that have an intent, or a version that the flush does not hide.
// It gives up if the change index lacks such versions, or after limit entries.
func (w *rangeWalk) slotsSinceFlush(limit int) (slots []uint16, complete bool, err error) {
	floor, indexed, err := storage.ChangeFloor(w.r)
	if err != nil || !indexed || floor >= w.flushedAt {
		return nil, false, err
	}
	add := func(n op.Name) {
		limit--
		if InRange(w.s, n) {
			slots = append(slots, n.Slot())
		}
	}
	lo, hi := storage.ChangeBounds(w.s.Space, w.flushedAt-1, op.MaxTimestamp)
	err = w.r.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		err := storage.ParseChanges(key, value, func(_ op.Timestamp, name []byte) { add(op.Key(name)) })
		return limit >= 0, err
	})
	if err != nil || limit < 0 {
		return nil, false, err
	}
	err = Intents(w.r, w.s.Space, w.s.From, func(i op.Intent) (bool, error) {
		add(i.Name)
		return limit >= 0, nil
	})
	return slots, err == nil && limit >= 0, err
}
