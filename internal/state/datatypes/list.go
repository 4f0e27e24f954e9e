package datatypes

import (
	"iter"
	"slices"
	"strconv"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// listRule returns the rule of an operation on a list, or nil.
func listRule(o op.Op) func(*collection.List) op.Result {
	switch o := o.(type) {
	case *op.ListPush:
		return func(l *collection.List) op.Result { return push(l, o) }
	case *op.ListPop:
		return func(l *collection.List) op.Result {
			from, to := end(o.Count, l.Len(), o.Left)
			taken := pack(l.Range(from, to, !o.Left))
			l.RemoveRange(from, to)
			return op.Result{Value: taken}
		}
	case *op.ListSet:
		return func(l *collection.List) op.Result { return setElement(l, o) }
	case *op.ListInsert:
		return func(l *collection.List) op.Result { return insert(l, o) }
	case *op.ListRemove:
		return func(l *collection.List) op.Result { return removeElements(l, o) }
	case *op.ListTrim:
		return func(l *collection.List) op.Result {
			l.Keep(Span(o.Start, o.Stop, l.Len()))
			return op.Result{}
		}
	case *op.ListRange:
		return func(l *collection.List) op.Result {
			from, to := Span(o.Start, o.Stop, l.Len())
			return op.Result{Value: readRange(l, from, to, l.Range(from, to, false))}
		}
	case *op.ListFind:
		return func(l *collection.List) op.Result { return find(l, o) }
	}
	return nil
}

func push(l *collection.List, o *op.ListPush) op.Result {
	if o.IfExists && l.Len() == 0 {
		return op.Result{}
	}
	for _, element := range o.Elements {
		if o.Left {
			l.Insert(0, element)
		} else {
			l.Insert(l.Len(), element)
		}
	}
	return op.Result{Int: int64(l.Len())}
}

func setElement(l *collection.List, o *op.ListSet) op.Result {
	i, n := o.Index, int64(l.Len())
	if i < 0 {
		i += n
	}
	switch {
	case n == 0:
		return op.Result{Status: op.NotFound}
	case i < 0 || i >= n:
		return op.Result{Status: op.OutOfBounds}
	}
	l.Set(int(i), o.Element)
	return op.Result{}
}

// matches yields the indexes of an element among the first n elements from the head or the tail.
func matches(l *collection.List, element []byte, n int64, fromTail bool) iter.Seq[int] {
	from, to := end(n, l.Len(), !fromTail)
	return l.Find(element, from, to, fromTail)
}

func insert(l *collection.List, o *op.ListInsert) op.Result {
	at := -1
	for at = range matches(l, o.Pivot, int64(l.Len()), false) {
		break
	}
	if at < 0 {
		return op.Result{Int: -int64(min(l.Len(), 1))}
	}
	if o.After {
		at++
	}
	l.Insert(at, o.Element)
	return op.Result{Int: int64(l.Len())}
}

func removeElements(l *collection.List, o *op.ListRemove) op.Result {
	var found []int
	for i := range matches(l, o.Element, int64(l.Len()), o.Count < 0) {
		if found = append(found, i); int64(len(found)) == max(o.Count, -o.Count) {
			break
		}
	}
	slices.Sort(found)
	for to := len(found); to > 0; { // runs of adjacent indexes, from the tail
		from := to - 1
		for from > 0 && found[from-1] == found[from]-1 {
			from--
		}
		l.RemoveRange(found[from], found[to-1]+1)
		to = from
	}
	return op.Result{Int: int64(len(found))}
}

func find(l *collection.List, o *op.ListFind) op.Result {
	n, skip := o.MaxLen, max(o.Rank, -o.Rank)-1
	if n == 0 {
		n = int64(l.Len())
	}
	var found packed
	count := int64(0)
	for i := range matches(l, o.Element, n, o.Rank < 0) {
		skip--
		if skip >= 0 {
			continue
		}
		found.add(strconv.AppendInt(nil, int64(i), 10))
		l.Expect(len(found))
		count++
		if count == o.Count {
			break
		}
	}
	return op.Result{Value: found}
}
