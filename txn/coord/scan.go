package coord

import (
	"bytes"
	"context"
	"slices"

	"kahuna/internal/base/glob"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// scan reads a page from the snapshot and merges the transaction's writes into it.
func (t *tx) scan(ctx context.Context, o *op.Scan) (op.Result, error) {
	seen := *o.Range()
	res, err := t.lockAndRead(ctx, seen, o)
	if err != nil || res.Status != op.OK {
		return res, err
	}
	switch { // names after the page may change without a conflict
	case res.Next == nil:
	case !o.ByName:
		seen.To = *res.Next
	case len(o.End) == 0 || bytes.Compare(res.Next.Name, o.End) < 0:
		seen.End = append(bytes.Clone(res.Next.Name), 0)
	}
	if err := t.set.recordScan(seen, res.Items); err != nil {
		return op.Result{}, err
	}
	for _, n := range t.set.order {
		if n.written && inRange(&seen, n.id) && !filtered(o, n.id.Key) {
			res.Items = overlay(res.Items, o, n)
		}
	}
	if o.ByName && len(res.Items) > int(o.Limit) {
		res.Items = res.Items[:o.Limit]
		res.Next = &op.Position{Name: res.Items[len(res.Items)-1].Key}
	}
	return res, t.flattenOwnWrites(ctx, res.Items)
}

// lockAndRead runs a read of a range, which a pessimistic transaction locks first.
func (t *tx) lockAndRead(ctx context.Context, s op.ScannedRange, o op.Op) (op.Result, error) {
	if err := t.locks.lockRange(ctx, s); err != nil {
		return op.Result{}, err
	}
	return t.readRange(ctx, o)
}

// extend grows s by a range that starts within it or at its end, as consecutive pages do, and
// reports whether it could. Validating each page separately could visit every slot each time.
func extend(s, by *op.ScannedRange) bool {
	if s.Space != by.Space || fsm.Compare(s.From, by.From) != 0 || fsm.Compare(s.To, by.To) != 0 || !bytes.Equal(s.Prefix, by.Prefix) ||
		bytes.Compare(by.Start, s.Start) < 0 || len(s.End) > 0 && bytes.Compare(by.Start, s.End) > 0 {
		return false
	}
	if len(s.End) > 0 && (len(by.End) == 0 || bytes.Compare(by.End, s.End) > 0) {
		s.End = by.End
	}
	return true
}

// inRange reports whether a name lies in a scanned range.
func inRange(s *op.ScannedRange, n op.Name) bool {
	return n.Space == s.Space && fsm.InRange(n.Key, s.From, s.To) && mvcc.InRange(s, n)
}

// filtered reports whether a scan omits a key of its range.
func filtered(o *op.Scan, key []byte) bool {
	return len(o.Match) > 0 && !glob.Match(o.Match, op.ClientName(key)) || o.ByName && o.After && bytes.Equal(key, o.Start)
}

// overlay applies the transaction's write of a name to a page.
func overlay(items []op.Item, o *op.Scan, n *name) []op.Item {
	at, found := slices.BinarySearchFunc(items, n.id, func(it op.Item, id op.Name) int {
		if o.ByName {
			return bytes.Compare(it.Key, id.Key)
		}
		return fsm.Compare(op.Position{Slot: op.Slot(it.Key), Name: it.Key}, op.Position{Slot: id.Slot(), Name: id.Key})
	})
	if n.next.Deleted {
		if found {
			items = slices.Delete(items, at, at+1)
		}
		return items
	}
	it := fsm.ScanItem(o, n.id.Key, n.next)
	it.Value = bytes.Clone(it.Value)
	if found {
		items[at] = it
		return items
	}
	return slices.Insert(items, at, it)
}

// count counts the keys of a database in the snapshot and adjusts the result for the transaction's
// writes.
func (t *tx) count(ctx context.Context, o *op.Count, db op.DB) (op.Result, error) {
	seen := op.ScannedRange{Space: o.Space, From: o.From, To: o.To, Prefix: db.Prefix()}
	res, err := t.lockAndRead(ctx, seen, &op.CountDatabase{Count: *o, DB: db})
	if err != nil || res.Status != op.OK {
		return res, err
	}
	if err := t.set.recordScan(seen, nil); err != nil {
		return op.Result{}, err
	}
	for _, n := range t.set.order {
		if !n.written || !inRange(&seen, n.id) {
			continue
		}
		if n.seen.Live {
			res.AddCount(-1)
		}
		if !n.next.Deleted {
			res.AddCount(1)
		}
	}
	return res, nil
}
