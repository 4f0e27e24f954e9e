package coord

import (
	"bytes"
	"context"
	"slices"

	"kahuna/internal/op"
)

// leaseNames reads a page of a lease's attachments from the snapshot and merges the transaction's
// writes into it. The commit validates all attachments of the lease, so a transaction that revokes a
// lease cannot miss a name that is attached meanwhile.
func (t *tx) leaseNames(ctx context.Context, o *op.LeaseNames) (op.Result, error) {
	lease := o.Target()
	from := op.Position{Slot: lease.Slot(), Name: lease.Key}
	seen := op.ScannedRange{Space: op.SpaceAttach, From: from, To: op.Position{Slot: from.Slot, Name: append(slices.Clip(from.Name), 0)}}
	res, err := t.lockAndRead(ctx, seen, o)
	if err != nil || res.Status != op.OK {
		return res, err
	}
	var last []byte
	if !res.Done {
		last = res.Items[len(res.Items)-1].Key
	}
	for _, n := range t.set.order {
		sub := n.id.Sub
		if !n.written || n.next.Deleted || n.seen.Live || n.id.Space != op.SpaceAttach || !bytes.Equal(n.id.Key, lease.Key) {
			continue // A deleted attachment may stay in the page, like a stale one.
		}
		if bytes.Compare(sub, o.After) > 0 && (res.Done || bytes.Compare(sub, last) < 0) {
			res.Items = append(res.Items, op.Item{Key: sub})
		}
	}
	slices.SortFunc(res.Items, func(a, b op.Item) int { return bytes.Compare(a.Key, b.Key) })
	if limit := max(int(o.Limit), 1); len(res.Items) > limit {
		res.Items, res.Done = res.Items[:limit], false
	}
	return res, t.set.recordScan(seen, nil)
}
