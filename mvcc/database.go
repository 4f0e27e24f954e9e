package mvcc

import (
	"bytes"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// Records are ordered by slot and then by stored name, so each slot holds the names of one database
// after those of another. A scan of a database seeks past the others, at most twice per slot.
const (
	// After seeksBeforeIndex seeks, a scan asks the name index which slots the database occupies.
	// That works if it has at most indexedNamesMax names.
	seeksBeforeIndex = 64
	indexedNamesMax  = 2048
)

// ScanDatabase is Scan for the names of one database.
func (a *At) ScanDatabase(db op.DB, sp op.Space, from, to op.Position, fn func(op.Name, Record) (more bool, err error)) error {
	lo, hi := storage.Bounds(storage.KindCurrent, sp, from, to)
	var slots []uint16
	seeks, known := 0, false
	return a.WalkKeys(lo, hi, func(n op.Name) []byte {
		if op.DatabaseOf(n.Key) == db {
			return nil
		}
		next := op.Position{Slot: n.Slot(), Name: db.Prefix()}
		if db == 0 {
			next.Name = op.AfterDatabases()
		} else if bytes.Compare(n.Key, next.Name) > 0 {
			next.Slot++
		}
		if seeks++; seeks == seeksBeforeIndex && storage.NameIndexed(sp) {
			slots, known = a.occupiedSlots(db, sp)
		}
		if i, found := slices.BinarySearch(slots, next.Slot); known && !found {
			if next = (op.Position{Slot: op.Slots, Name: db.Prefix()}); i < len(slots) {
				next.Slot = slots[i]
			}
		}
		if next.Slot == op.Slots {
			return hi
		}
		seek, _ := storage.Bounds(storage.KindCurrent, sp, next, op.Position{})
		return seek
	}, fn)
}

// occupiedSlots returns the slots in which a small database has records, in order.
func (a *At) occupiedSlots(db op.DB, sp op.Space) (slots []uint16, ok bool) {
	for lo, hi := range NameRanges(sp, db.Prefix(), nil, nil) {
		err := a.r.Scan(lo, hi, false, true, func(key, _ []byte) (bool, error) {
			n, err := storage.ParseName(key)
			slots = append(slots, n.Slot())
			return err == nil && len(slots) <= indexedNamesMax, err
		})
		if err != nil || len(slots) > indexedNamesMax {
			return nil, false // The scan itself reports damage.
		}
	}
	slices.Sort(slots)
	return slots, true
}

// NameRanges is storage.NameBounds for the names that op.Selects. Those of database 0 may lie on
// both sides of the other databases, so there can be two ranges.
func NameRanges(sp op.Space, prefix, start, end []byte) func(yield func(lo, hi []byte) bool) {
	return func(yield func(lo, hi []byte) bool) {
		lo, hi := storage.NameBounds(sp, prefix, start, end)
		gapLo, gapHi := storage.NameBounds(sp, nil, op.DB(1).Prefix(), op.AfterDatabases())
		if op.DatabaseOf(prefix) != 0 || bytes.Compare(hi, gapLo) <= 0 || bytes.Compare(lo, gapHi) >= 0 {
			yield(lo, hi)
			return
		}
		if (bytes.Compare(lo, gapLo) >= 0 || yield(lo, gapLo)) && bytes.Compare(gapHi, hi) < 0 {
			yield(gapHi, hi)
		}
	}
}

// CountDatabases is CountCurrent for keys, by database. It omits the keys that the flushes hide.
func CountDatabases(r Reader, from, to op.Position, flushes ...Flush) (keys [op.Databases]int64, err error) {
	err = ScanVersions(r, op.SpaceKey, from, to, func(v Version) error {
		if Flushes(flushes).HiddenAt(v.Name, v.TS) == 0 {
			keys[op.DatabaseOf(v.Name.Key)]++
		}
		return nil
	})
	return keys, err
}
