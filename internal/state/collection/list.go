package collection

import (
	"bytes"
	"iter"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// List is a sequence of elements. Its items have only a value.
type List struct{ *base }

// UseList is UseHash for a list.
func UseList(v mvcc.View, key []byte, fn func(*List) op.Result) (op.Result, error) {
	return use(v, key, op.TypeList, func(c *base) op.Result { return fn(&List{c}) })
}

// Range iterates over the indexes in [from, to), from the highest if reverse is set.
func (l *List) Range(from, to int, reverse bool) iter.Seq[[]byte] {
	return decoded(l.trees[0].items(from, to, reverse), l.pages.loadValue)
}

// loadsBeforePrefetch is the number of long elements that a search reads before it announces them.
const loadsBeforePrefetch = 16

// Find iterates over the indexes in [from, to) that hold an element, from the highest if reverse is
// set. It reads a long element only if it has the right length.
func (l *List) Find(element []byte, from, to int, reverse bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		i, direction := from, 1
		if reverse {
			i, direction = to-1, -1
		}
		skip, loads := l.pages.maySkip(), 0
		prefetches := func() bool { return loads >= loadsBeforePrefetch }
		for it := range l.trees[0].walkWith(from, to, reverse, prefetches) {
			if t := it.value(); t.size == len(element) || !skip {
				if t.page != 0 {
					loads++
				}
				if bytes.Equal(l.pages.load(t), element) && !yield(i) {
					return
				}
			}
			l.Expect(0)
			i += direction
		}
	}
}

// Insert adds an element before index i, or at the tail if i is Len.
func (l *List) Insert(i int, element []byte) {
	l.grow(prefixedBytes(len(element)))
	l.trees[0].insert(l.trees[0].seekRank(i), newItem(0, text{}, l.pages.newValue(element)))
}

// Set replaces the element at an index.
func (l *List) Set(i int, element []byte) {
	p := l.trees[0].seekRank(i)
	l.grow(prefixedBytes(len(element)) - prefixedBytes(p.item().value().size))
	l.trees[0].update(p, 0, l.pages.newValue(element))
}

// RemoveRange removes the indexes in [from, to).
func (l *List) RemoveRange(from, to int) {
	if l.cheaperToRebuild(to - from) {
		l.rebuild(slices.AppendSeq(slices.Collect(l.Range(0, from, false)), l.Range(to, l.Len(), false)))
		return
	}
	for it := range l.trees[0].walk(from, to, false, false) {
		l.grow(-prefixedBytes(it.value().size))
	}
	l.trees[0].removeRange(from, to)
}

// Keep removes all indexes outside [from, to). from must not exceed to.
func (l *List) Keep(from, to int) {
	if l.cheaperToRebuild(l.Len() - (to - from)) {
		l.rebuild(slices.Collect(l.Range(from, to, false)))
		return
	}
	l.RemoveRange(to, l.Len())
	l.RemoveRange(0, from)
}

func (l *List) rebuild(elements [][]byte) {
	l.Clear()
	for i, element := range elements {
		l.Insert(i, element)
	}
}
