package fsm

import (
	"bytes"
	"errors"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// An ordered scan reads the key index. That index covers the whole node, including keys of other
// partitions. For a range of few slots, it is cheaper to visit each slot, because the store keeps
// the keys of one slot in order.
const (
	// FewSlots is the largest number of slots that a scan visits one by one.
	FewSlots = 8
	// listSeenMax limits the number of index entries that one page examines.
	listSeenMax = 10_000
	// A visit of all slots costs about as much as slotWalkReads reads by name, or less if few keys were written since a flush.
	slotWalkReads = 1 << 16
	// sampleReads is the least number of reads from which a page predicts its cost. It counts as missing at least
	// missingMin items, so that a small page without any item also changes to the slots.
	sampleReads = 1024
	missingMin  = 32
)

// scanByName returns the first keys of a range in key order. If there may be more, Next holds the
// last key that the page covers. That key need not be in the page, which may even be empty.
func scanByName(v *mvcc.At, o *op.Scan) (op.Result, error) {
	if !storage.NameIndexed(o.Space) || slotsOf(o.From, o.To) <= FewSlots {
		return scanSlots(v, o)
	}
	return scanList(v, o, func(n op.Name) bool { return InRange(n.Key, o.From, o.To) })
}

// slotsOf returns the number of slots that a range touches.
func slotsOf(from, to op.Position) int {
	end := int(to.Slot)
	if IsEnd(to) {
		end = op.Slots
	} else if len(to.Name) > 0 {
		end++
	}
	return end - int(from.Slot)
}

// scanList scans the key index and skips the keys for which mine returns false.
func scanList(v *mvcc.At, o *op.Scan, mine func(op.Name) bool) (op.Result, error) {
	res := op.Result{Done: true}
	size, seen, read, limit := 0, 0, 0, max(int(o.Limit), 1)
	flushing, sparse := v.Flushing(o.Range()), false
	var last []byte // the last key examined
	matches := matcher(o)
	full := func() bool {
		n := len(res.Items)
		return n >= limit || n > 0 && o.MaxBytes > 0 && size >= int(o.MaxBytes)
	}
	want := func(n op.Name) (yes, more bool) {
		if seen++; seen > listSeenMax {
			res.Next = &op.Position{Name: clip(last)}
			return false, false
		}
		last = append(last[:0], n.Key...)
		excluded := o.After && bytes.Equal(n.Key, o.Start)
		yes = mine(n) && !excluded && matches(n.Key)
		if yes {
			read++
		}
		sparse = flushing && slotsAreCheaper(read, len(res.Items), limit)
		return yes, !sparse
	}
	add := func(n op.Name, r mvcc.Record) (bool, error) {
		if full() {
			res.Next = &op.Position{Name: res.Items[len(res.Items)-1].Key}
			return false, nil
		}
		it := ScanItem(o, clip(n.Key), r) // a point lookup's value stays valid, so it needs no copy
		res.Items = append(roomFor(res.Items, limit), it)
		size += itemBytes(&it)
		return true, nil
	}
	var err error
	for lo, hi := range mvcc.NameRanges(o.Space, o.Prefix, o.Start, o.End) {
		if err = v.ScanNames(lo, hi, want, add); err != nil || res.Next != nil {
			break
		}
		if sparse {
			return scanSlots(v, o)
		}
	}
	var intent *mvcc.IntentError
	// The intent is on a key after the page, which need not wait for it.
	if full() && errors.As(err, &intent) {
		res.Next, err = &op.Position{Name: res.Items[len(res.Items)-1].Key}, nil
	}
	if err != nil {
		return op.Result{}, err
	}
	return res, nil
}

// slotsAreCheaper reports whether a flush hides so many keys that the rest of a page would cost more by name than a visit of
// the slots. The page has found some items in a number of reads.
func slotsAreCheaper(reads, items, limit int) bool {
	return reads > sampleReads && max(limit-items, missingMin)*reads/(items+1) > slotWalkReads
}

// roomFor makes room for one more item. It grows the slice faster than append, whose repeated
// copying would cost as much as finding the items.
func roomFor(items []op.Item, limit int) []op.Item {
	if len(items) < cap(items) {
		return items
	}
	return slices.Grow(items, max(1, min(limit-len(items), 16+3*len(items))))
}
