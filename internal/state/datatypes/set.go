package datatypes

import (
	"bytes"
	"cmp"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// setRule returns the rule of an operation on a set, or nil.
func setRule(o op.Op) func(*collection.Set) op.Result {
	switch o := o.(type) {
	case *op.SetAdd:
		return func(s *collection.Set) op.Result { return countChanges(o.Members, s.Add) }
	case *op.SetRemove:
		return func(s *collection.Set) op.Result { return countChanges(o.Members, s.Remove) }
	case *op.SetPop:
		return func(s *collection.Set) op.Result { return popRandom(s, o) }
	case *op.SetHas:
		return func(s *collection.Set) op.Result {
			items := make([]op.Item, len(o.Members))
			for i, member := range o.Members {
				items[i].Deleted = !s.Has(member)
			}
			return op.Result{Items: items}
		}
	case *op.SetMembers:
		return func(s *collection.Set) op.Result {
			n := atMost(cmp.Or(o.Limit, int64(s.Len())), s.Len())
			return op.Result{Value: readRange(s, 0, n, s.Range(0, n))}
		}
	}
	return nil
}

// countChanges calls change for each member and counts the calls that return true.
func countChanges(members [][]byte, change func(member []byte) bool) (res op.Result) {
	for _, member := range members {
		if change(member) {
			res.Int++
		}
	}
	return res
}

func popRandom(s *collection.Set, o *op.SetPop) op.Result {
	if o.Count >= int64(s.Len()) {
		all := pack(s.Range(0, s.Len()))
		s.Clear()
		return op.Result{Value: all}
	}
	var taken packed
	r := random(o.Seed)
	for range o.Count {
		member := bytes.Clone(s.At(r.below(s.Len())))
		taken.add(member)
		s.Remove(member)
	}
	return op.Result{Value: taken}
}
