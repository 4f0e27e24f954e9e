// Package scanmerge builds one page of a scan from the pages of the partitions in its range.
package scanmerge

import (
	"context"

	"kahuna/internal/op"
)

// Part is a range within one partition. Nodes exchange its encoding.
type Part struct {
	Partition uint32
	From, To  op.Position
}

// Reader reads the partitions for one page.
type Reader interface {
	// ForEachPart calls fn in order for each part of a range that lies in one partition, until fn returns false. It
	// returns the last outcome. If an outcome of Scan shows that the partition has split, it divides the part again.
	ForEachPart(ctx context.Context, from, to op.Position, fn func(from, to op.Position) (out op.Outcome, more bool)) op.Outcome
	// Scan runs a scan whose range lies in one partition.
	Scan(ctx context.Context, s *op.Scan) op.Outcome
	// ScanLocally scans the whole range in one pass over this node's replicas. It returns nil if anything prevents that,
	// such as a missing replica or an intent.
	ScanLocally(ctx context.Context, s *op.Scan) *op.Result
	// PartsByLeader returns the parts of a scan in key order by the node that leads them, which is "" if none is
	// known. It returns nil if ScanTogether cannot serve the scan.
	PartsByLeader(s *op.Scan) map[string][]Part
	// ScanTogether has a node scan parts that it leads, in one pass over its key index. It returns nil if anything
	// prevents that, such as an intent or a change of leader.
	ScanTogether(ctx context.Context, node string, s *op.Scan, parts []Part) *op.Result
}

// Page returns one page of a scan, or the outcome of a partition that has failed.
func Page(ctx context.Context, r Reader, s *op.Scan) op.Outcome {
	if s.ByName {
		return pageByKey(ctx, r, s)
	}
	return pageBySlot(ctx, r, s)
}

// pageBySlot returns one page in the order of the store, in which the partitions follow each other.
func pageBySlot(ctx context.Context, r Reader, o *op.Scan) (all op.Outcome) {
	all.Done = true
	size := 0
	last := r.ForEachPart(ctx, o.From, o.To, func(from, to op.Position) (out op.Outcome, more bool) {
		if len(all.Items) >= int(o.Limit) || o.MaxBytes > 0 && size >= int(o.MaxBytes) {
			all.Next = &from
			return out, false
		}
		s := *o
		s.From, s.To, s.Limit = from, to, o.Limit-uint32(len(all.Items))
		if o.MaxBytes > 0 {
			s.MaxBytes = o.MaxBytes - uint32(size)
		}
		out = r.Scan(ctx, &s)
		if !out.Succeeded() {
			return out, false
		}
		for i := range out.Items {
			size += len(out.Items[i].Key) + len(out.Items[i].Value)
		}
		all.Items, all.Next = append(all.Items, out.Items...), out.Next
		return out, out.Next == nil
	})
	if !last.Succeeded() {
		return last
	}
	return all
}
