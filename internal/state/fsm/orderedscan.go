package fsm

import (
	"bytes"
	"errors"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A page in the order of names is taken from the list of names, which is the node's: names of other partitions stand in it too. Where the
// range has few slots, that costs more than going to each of them, and a name's slot is where the store has all of its names in order.
const (
	// FewSlots is up to how many slots are gone to.
	FewSlots = 8
	// listSeenMax is how many places of the list one page looks at. What it did not come to is for the next one.
	listSeenMax = 10_000
)

// scanByName lists the first names of a range in the order of names. Next, when there may be more, has the last name that the page
// covers: it need not be one of the page, which may be empty.
func scanByName(v *mvcc.At, o *op.Scan) (op.Result, error) {
	if !storage.Listed(o.Space) || slotsOf(o.From, o.To) <= FewSlots {
		return scanSlots(v, o)
	}
	return scanList(v, o, func(n op.Name) bool { return InRange(n.Key, o.From, o.To) })
}

// slotsOf is how many slots a range has something of.
func slotsOf(from, to op.Position) int {
	end := int(to.Slot)
	if IsEnd(to) {
		end = op.Slots
	} else if len(to.Name) > 0 {
		end++
	}
	return end - int(from.Slot)
}

// scanList takes the names from the list, and leaves out those that are not mine: others' partitions have them.
func scanList(v *mvcc.At, o *op.Scan, mine func(op.Name) bool) (op.Result, error) {
	res := op.Result{Done: true}
	size, seen, limit := 0, 0, max(int(o.Limit), 1)
	var last []byte // of what was looked at
	matches := matcher(o)
	lo, hi := storage.NameBounds(o.Space, o.Prefix, o.Start, o.End)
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
		return mine(n) && !(o.After && bytes.Equal(n.Key, o.Start)) && matches(n.Key), true
	}
	err := v.ScanNames(lo, hi, want, func(n op.Name, r mvcc.Record) (bool, error) {
		if full() {
			res.Next = &op.Position{Name: res.Items[len(res.Items)-1].Key}
			return false, nil
		}
		it := op.Item{Key: clip(n.Key), Rev: r.Rev, TS: r.TS, ExpireAt: r.ExpireAt, Type: ItemType(r.Type)}
		if o.Values {
			it.Value = r.Value // it was got by its key, so it stays
		}
		res.Items = append(roomFor(res.Items, limit), it)
		size += itemBytes(&it)
		return true, nil
	})
	var intent *mvcc.IntentError
	if full() && errors.As(err, &intent) { // on a name behind the page, which need not wait for it
		res.Next, err = &op.Position{Name: res.Items[len(res.Items)-1].Key}, nil
	}
	if err != nil {
		return op.Result{}, err
	}
	return res, nil
}

// roomFor makes room for one more item of a page: for several times as many as there are, for to copy them as often as append does costs as
// much as to find them.
func roomFor(items []op.Item, limit int) []op.Item {
	if len(items) < cap(items) {
		return items
	}
	return slices.Grow(items, max(1, min(limit-len(items), 16+3*len(items))))
}
