package collection

import (
	"bytes"
	"iter"
	"sort"
)

// tree is a B+tree whose inner nodes count their elements. If it is keyed, its items are ordered by
// key. Otherwise they stay in the positions at which they were inserted.
type tree struct {
	pages *pager
	root  *node
	count int
	keyed bool
}

// place is a position in a node.
type place struct {
	node  *node
	index int
}

// path leads from the root to a position in a leaf. A change to the tree invalidates it.
type path []place

func (p path) leaf() place { return p[len(p)-1] }

func (p path) item() item { return p.leaf().node.items[p.leaf().index] }

func (p path) rank() (rank int) {
	for _, s := range p {
		rank += s.node.countBefore(s.index)
	}
	return rank
}

// atEdges reports whether the position is before the first item and after the last one.
func (p path) atEdges() (first, last bool) {
	first, last = true, true
	for _, s := range p {
		end := len(s.node.items)
		if s.node.height > 0 {
			end--
		}
		first, last = first && s.index == 0, last && s.index == end
	}
	return first, last
}

// seekRank returns the path to a rank. For t.count, that is the position after the last item.
func (t *tree) seekRank(rank int) path {
	t.pages.spend(seekWork)
	p, n := make(path, 0, int(t.root.height)+1), t.root
	exists := rank < t.count
	for n.height > 0 {
		i := 0
		for ; i < len(n.items)-1 && rank >= n.items[i].count(); i++ {
			rank -= n.items[i].count()
		}
		p, n = append(p, place{n, i}), t.pages.child(n, i)
	}
	// The pager compares a page's count only with the first item that refers to the page.
	if exists && rank >= len(n.items) {
		t.pages.damaged(0, "counts more elements than its pages have")
	}
	return append(p, place{n, rank})
}

// seekKey returns the path to a key, or to the position at which it would be inserted.
func (t *tree) seekKey(key []byte) (p path, found bool) {
	t.pages.spend(seekWork)
	p, n := make(path, 0, int(t.root.height)+1), t.root
	atEnd := t.pages.maySkip() // Keys often arrive in order, so the last item is tried first.
	for n.height > 0 {
		i := len(n.items) - 1
		atEnd = atEnd && t.follows(key, n)
		if !atEnd {
			i = sort.Search(i, func(i int) bool { return t.compare(key, n.items[i+1]) < 0 })
		}
		p, n = append(p, place{n, i}), t.pages.child(n, i)
	}
	if atEnd && t.follows(key, n) {
		return append(p, place{n, len(n.items)}), false
	}
	i, found := sort.Find(len(n.items), func(i int) int { return t.compare(key, n.items[i]) })
	return append(p, place{n, i}), found
}

// follows reports whether key is above the keys of all items of a node.
func (t *tree) follows(key []byte, n *node) bool {
	return len(n.items) == 0 || t.compare(key, n.items[len(n.items)-1]) > 0
}

// rankOf returns the number of keys below key.
func (t *tree) rankOf(key []byte) int {
	p, _ := t.seekKey(key)
	return p.rank()
}

// compare compares key with that of an item. It reads the page of a long key only if its prefix does
// not decide.
func (t *tree) compare(key []byte, it item) int {
	short, _, ok := cutShort(it.texts())
	if ok {
		return bytes.Compare(key, short)
	}
	with := it.key()
	if with.page != 0 {
		if c := bytes.Compare(key[:min(len(key), len(with.inline))], with.inline); c != 0 {
			return c
		}
	}
	return bytes.Compare(key, t.pages.load(with))
}

// items iterates over the ranks in [from, to), from the highest if reverse is set.
func (t *tree) items(from, to int, reverse bool) iter.Seq[item] {
	return t.walk(from, to, reverse, true)
}

// walk is items. If loads is false, the caller does not read long elements as it meets them.
func (t *tree) walk(from, to int, reverse, loads bool) iter.Seq[item] {
	return t.walkWith(from, to, reverse, func() bool { return loads })
}

// walkWith is walk for a caller that decides at each leaf whether it will read the long elements.
func (t *tree) walkWith(from, to int, reverse bool, loads func() bool) iter.Seq[item] {
	return func(yield func(item) bool) {
		rank, direction := from, 1
		if reverse {
			rank, direction = to-1, -1
		}
		for from <= rank && rank < to {
			p := t.seekRank(rank)
			leaf := p.leaf().node
			t.pages.spend(min(len(leaf.items), to-from) / itemsPerWork)
			if loads() {
				t.pages.prefetch(leaf)
			}
			for i := p.leaf().index; 0 <= i && i < len(leaf.items) && from <= rank && rank < to; i += direction {
				if !yield(leaf.items[i]) {
					return
				}
				rank += direction
			}
			if rank == p.rank() {
				panic("collection: the range exceeds the collection")
			}
			if len(p) > 1 && from <= rank && rank < to {
				parent := p[len(p)-2]
				t.pages.forget(parent.node.items[parent.index].child())
			}
		}
	}
}

// decoded returns an iterator that applies decode to each item.
func decoded[V any](all iter.Seq[item], decode func(item) V) iter.Seq[V] {
	return func(yield func(V) bool) {
		all(func(it item) bool { return yield(decode(it)) })
	}
}

// decodedPairs is decoded for a function with two results.
func decodedPairs[V any](all iter.Seq[item], decode func(item) ([]byte, V)) iter.Seq2[[]byte, V] {
	return func(yield func([]byte, V) bool) {
		all(func(it item) bool { return yield(decode(it)) })
	}
}
