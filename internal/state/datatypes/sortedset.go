package datatypes

import (
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// sortedRule returns the rule of an operation on a sorted set, or nil.
func sortedRule(o op.Op) func(*collection.SortedSet) op.Result {
	switch o := o.(type) {
	case *op.SortedAdd:
		return func(z *collection.SortedSet) op.Result { return addScored(z, o) }
	case *op.SortedRemove:
		return func(z *collection.SortedSet) op.Result { return countChanges(o.Members, z.Remove) }
	case *op.SortedRemoveRange:
		return func(z *collection.SortedSet) op.Result {
			from, to := ranks(z, &o.Range)
			z.RemoveRange(from, to)
			return op.Result{Int: int64(to - from)}
		}
	case *op.SortedPop:
		return func(z *collection.SortedSet) op.Result {
			from, to := end(o.Count, z.Len(), !o.Highest)
			taken := packScored(z.Range(from, to, o.Highest))
			z.RemoveRange(from, to)
			return op.Result{Value: taken}
		}
	case *op.SortedRange:
		return func(z *collection.SortedSet) (res op.Result) {
			from, to := ranks(z, &o.Range)
			res.Int = int64(to - from)
			if !o.CountOnly {
				res.Value = readScored(z, from, to, o.Range.Reverse)
			}
			return res
		}
	case *op.SortedScores:
		return func(z *collection.SortedSet) op.Result { return scores(z, o) }
	case *op.SortedRank:
		return func(z *collection.SortedSet) op.Result { return rank(z, o) }
	}
	return nil
}

func addScored(z *collection.SortedSet, o *op.SortedAdd) (res op.Result) {
	for _, m := range o.Members {
		score := m.Score
		slot := z.Find(m.Member)
		old, found := slot.Score, slot.Found
		if found && o.IfMissing || !found && o.IfExists {
			continue
		}
		if found && o.Increment {
			score += old
		}
		switch {
		case math.IsNaN(score):
			return op.Result{Status: op.NotFinite}
		case !found:
			res.Int++
		case o.IfGreater && score <= old, o.IfLess && score >= old:
			continue
		case score != old:
			res.SetCollection(op.CollectionResult{Updated: res.Collection().Updated + 1})
		}
		z.SetAt(slot, score)
		if o.Increment {
			(*packed)(&res.Value).addScored(m.Member, score)
		}
	}
	return res
}

func scores(z *collection.SortedSet, o *op.SortedScores) op.Result {
	items := make([]op.Item, len(o.Members))
	for i, member := range o.Members {
		score, found := z.Score(member)
		if items[i].Deleted = !found; found {
			items[i].Value = appendScore(nil, score)
		}
	}
	return op.Result{Items: items}
}

func rank(z *collection.SortedSet, o *op.SortedRank) op.Result {
	rank, score, found := z.Rank(o.Member)
	if !found {
		return op.Result{}
	}
	if o.Reverse {
		rank = z.Len() - 1 - rank
	}
	var member packed
	member.addScored(o.Member, score)
	return op.Result{Int: int64(rank), Value: member}
}

// ranks returns the ascending ranks [from, to) of a range.
func ranks(z *collection.SortedSet, r *op.Range) (from, to int) {
	if r.By == op.ByRank {
		if from, to = Span(r.Min.Rank, r.Max.Rank, z.Len()); r.Reverse {
			return z.Len() - to, z.Len() - from
		}
		return from, to
	}
	from, to = seek(z, r.By, &r.Min, r.Min.Exclusive), seek(z, r.By, &r.Max, !r.Max.Exclusive)
	if from >= to || r.Limited && r.Offset < 0 {
		return 0, 0
	}
	if !r.Limited {
		return from, to
	}
	skip := atMost(r.Offset, to-from)
	n := to - from - skip
	if r.Count >= 0 {
		n = atMost(r.Count, n)
	}
	if r.Reverse {
		return to - skip - n, to - skip
	}
	return from + skip, from + skip + n
}

// seek returns the number of members below a bound or, with after, not above it.
func seek(z *collection.SortedSet, by op.Order, b *op.Bound, after bool) int {
	switch {
	case by == op.ByScore:
		return z.SeekScore(b.Score, after)
	case b.Score < 0:
		return 0
	case b.Score > 0:
		return z.Len()
	}
	return z.SeekMember(b.Member, after)
}
