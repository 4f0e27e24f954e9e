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
		if !n.addsAttachment() || !bytes.Equal(n.id.Key, lease.Key) {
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

// prefetchAttachments reads what the attachments among ops and their writes need with one request. They would otherwise
// read the lease, the attachment and the counter one after the other.
func (t *tx) prefetchAttachments(ctx context.Context, ops []op.Op) {
	var names []op.Name
	for _, o := range ops {
		if attach, ok := o.(*op.LeaseAttach); ok {
			names = append(names, attach.ID.Attachment(attach.Name), attach.ID.Counter(), attach.Name)
		}
	}
	if len(names) > 0 {
		t.set.prefetched = t.c.prefetch(ctx, t.snap, t.set.unread(append(names, t.targets(ops)...)))
	}
}

// addsAttachment reports whether the pending write lists a name under a lease that does not list it yet.
func (n *name) addsAttachment() bool {
	return n.id.Space == op.SpaceAttach && n.written && !n.next.Deleted && !n.seen.Live
}

// attachmentCount is what a transaction knows about the number of names on a lease.
type attachmentCount struct {
	added  int  // by the pending writes
	stored int  // in the snapshot, if listed
	listed bool // the commit validates the list of the lease
}

func (s *workingSet) countAttachment(n *name, delta int) {
	if !n.addsAttachment() {
		return
	}
	if s.attachments == nil {
		s.attachments = map[string]*attachmentCount{}
	}
	if s.attachments[string(n.id.Key)] == nil {
		s.attachments[string(n.id.Key)] = new(attachmentCount)
	}
	s.attachments[string(n.id.Key)].added += delta
}

// unlistedAttachmentsMax is how many names a transaction adds to a lease before it lists the others. Until then it relies
// on the counter, which causes no conflict, but lacks the names of concurrent and unresolved transactions.
const unlistedAttachmentsMax = 256

// countAhead returns an attachment that counts the transaction's earlier ones against the limit of the lease.
func (t *tx) countAhead(ctx context.Context, o *op.LeaseAttach) (op.Op, error) {
	count := t.set.attachments[string(o.Target().Key)]
	if count == nil {
		return o, nil
	}
	if count.added >= unlistedAttachmentsMax && !count.listed {
		total := 0
		for list := (op.LeaseNames{ID: o.ID, Limit: op.LeaseNamesMax}); ; {
			page, err := t.one(ctx, new(list))
			if err != nil {
				return nil, err
			}
			total += len(page.Items)
			if page.Done || len(page.Items) == 0 {
				break
			}
			list.After = page.Items[len(page.Items)-1].Key
		}
		count.stored, count.listed = total-count.added, true
	}
	counted := *o
	counted.Ahead = uint32(count.added)
	if count.stored+count.added >= op.LeaseNamesMax {
		counted.Ahead = op.LeaseNamesMax
	}
	return &counted, nil
}
