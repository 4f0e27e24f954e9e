package fsm

import (
	"bytes"
	"container/heap"
	"slices"

	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// scanSeenMax limits the number of keys that one Scan examines, so that a pattern without matches
// or a pending flush cannot make it slow.
const scanSeenMax = 10_000

// scan lists keys in slot order. Next is the position of the first key that it did not examine.
func scan(v *mvcc.At, o *op.Scan) (res op.Result, err error) {
	size, seen, limit := 0, 0, max(int(o.Limit), 1)
	matches := matcher(o)
	v.OnHidden(func(n op.Name) bool {
		seen++
		if seen > scanSeenMax {
			res.Next = &op.Position{Slot: n.Slot(), Name: clip(n.Key)}
		}
		return res.Next == nil
	})
	err = v.WalkRange(o.Range(), nil, func(n op.Name, r mvcc.Record) (bool, error) {
		if seen++; len(res.Items) >= limit || seen > scanSeenMax || o.MaxBytes > 0 && size >= int(o.MaxBytes) {
			res.Next = &op.Position{Slot: n.Slot(), Name: clip(n.Key)}
			return false, nil
		}
		if matches(n.Key) {
			it := item(o, n.Key, r)
			size += len(it.Key) + len(it.Value)
			res.Items = append(res.Items, it)
		}
		return true, nil
	})
	res.Done = true
	return res, err
}

// matcher returns a function that reports whether a key matches the scan's pattern.
func matcher(o *op.Scan) func(name []byte) bool {
	if len(o.Match) == 0 {
		return func([]byte) bool { return true }
	}
	pattern := glob.New(o.Match)
	return func(name []byte) bool { return pattern.Match(op.ClientName(name)) }
}

// ScanItem returns the item that a scan has for a record. The item shares the key and the value.
func ScanItem(o *op.Scan, key []byte, r mvcc.Record) op.Item {
	it := op.Item{Key: key, Rev: r.Rev, TS: r.TS, ExpireAt: r.ExpireAt, Type: ItemType(r.Type)}
	if o.Values {
		it.Value = r.Value
	}
	if o.Leases {
		it.Lease = r.Lease
	}
	return it
}

// item is ScanItem for a key and a value that an iterator reuses.
func item(o *op.Scan, key []byte, r mvcc.Record) op.Item {
	it := ScanItem(o, clip(key), r)
	it.Value = clip(it.Value)
	return it
}

// scanSlots serves an ordered scan by seeking to the first candidate in each slot and keeping the
// smallest keys. The page ends early if a pending flush hides many keys before its end.
func scanSlots(v *mvcc.At, o *op.Scan) (op.Result, error) {
	hidden := &page{limit: listSeenMax, bytesMax: hiddenBytesMax}
	page := &page{limit: max(int(o.Limit), 1), bytesMax: int(o.MaxBytes)}
	v.OnHidden(func(n op.Name) bool {
		if !o.After || !bytes.Equal(n.Key, o.Start) {
			hidden.add(op.Item{Key: clip(n.Key)})
		}
		return true
	})
	skip := func(n op.Name) (to []byte) {
		if page.past(n.Key) || hidden.past(n.Key) {
			to, _ = storage.Bounds(storage.KindCurrent, o.Space, op.Position{Slot: n.Slot() + 1}, op.Position{})
		}
		return to
	}
	matches := matcher(o)
	err := v.WalkRange(o.Range(), skip, func(n op.Name, r mvcc.Record) (bool, error) {
		if !(o.After && bytes.Equal(n.Key, o.Start)) && matches(n.Key) {
			page.add(item(o, n.Key, r))
		}
		return true, nil
	})
	if err != nil {
		return op.Result{}, err
	}
	res := page.result()
	if hidden.more && (res.Next == nil || hidden.past(res.Next.Name)) {
		res.Items = slices.DeleteFunc(res.Items, func(it op.Item) bool { return hidden.past(it.Key) })
		res.Next = &op.Position{Name: hidden.items[0].Key}
	}
	return res, nil
}

// page keeps the smallest keys up to its limits, in a max-heap.
type page struct {
	items    []op.Item
	size     int // total size of keys and values
	limit    int // maximum number of items, at least 1
	bytesMax int // 0 means no limit
	more     bool
}

func (p *page) Len() int           { return len(p.items) }
func (p *page) Less(i, j int) bool { return bytes.Compare(p.items[i].Key, p.items[j].Key) > 0 }
func (p *page) Swap(i, j int)      { p.items[i], p.items[j] = p.items[j], p.items[i] }
func (p *page) Push(x any)         { p.items = append(p.items, x.(op.Item)) }
func (p *page) Pop() any {
	last := p.items[len(p.items)-1]
	p.items = p.items[:len(p.items)-1]
	return last
}

func itemBytes(it *op.Item) int { return len(it.Key) + len(it.Value) }

// past reports whether the page is full and key sorts after all of it.
func (p *page) past(key []byte) bool { return p.more && bytes.Compare(key, p.items[0].Key) > 0 }

// add adds an item and drops the largest ones while the rest still fills the page.
func (p *page) add(it op.Item) {
	heap.Push(p, it)
	p.size += itemBytes(&it)
	for len(p.items) > 1 && p.full(len(p.items)-1, p.size-itemBytes(&p.items[0])) {
		dropped := heap.Pop(p).(op.Item)
		p.size -= itemBytes(&dropped)
		p.more = true
	}
}

func (p *page) full(items, bytes int) bool {
	return items >= p.limit || p.bytesMax > 0 && bytes >= p.bytesMax
}

// result returns the page in order. If there are more keys, Next holds the last key of the page.
func (p *page) result() op.Result {
	sorted := make([]op.Item, len(p.items))
	for i := len(sorted) - 1; i >= 0; i-- {
		sorted[i] = heap.Pop(p).(op.Item)
	}
	res := op.Result{Done: true, Items: sorted}
	if p.more {
		res.Next = &op.Position{Name: sorted[len(sorted)-1].Key}
	}
	return res
}

// countIn returns the callback of a scan that counts the names in n.
func countIn(n *int64) func(op.Name, mvcc.Record) (bool, error) {
	return func(op.Name, mvcc.Record) (bool, error) {
		*n++
		return true, nil
	}
}
