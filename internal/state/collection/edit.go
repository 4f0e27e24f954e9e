package collection

import "slices"

// fill says how a split distributes the items. A tree that grows at one end leaves well filled nodes
// behind.
type fill int

const (
	fillEvenly fill = iota
	fillLeft
	fillRight
)

// insert adds an item at a position.
func (t *tree) insert(p path, it item) {
	how := fillEvenly
	if first, last := p.atEdges(); last {
		how = fillLeft
	} else if first {
		how = fillRight
	}
	at := p.leaf()
	at.node.splice(at.index, at.index, it)
	t.repair(p, 1, how)
}

// update replaces the number and the value of the item at a position.
func (t *tree) update(p path, number uint64, value text) {
	at, old := p.leaf(), p.item()
	t.pages.free(old.value().page)
	at.node.splice(at.index, at.index+1, newItem(number, old.key(), value))
	t.repair(p, 0, fillEvenly)
}

// remove deletes n items of one leaf, starting at a position.
func (t *tree) remove(p path, n int) {
	at := p.leaf()
	for _, it := range at.node.items[at.index : at.index+n] {
		t.pages.free(it.key().page)
		t.pages.free(it.value().page)
	}
	cut := t.trimFor(p, n)
	if cut != (trim{}) {
		t.trim(p, cut)
		return
	}
	at.node.splice(at.index, at.index+n)
	t.repair(p, -n, fillEvenly)
}

// removeRange deletes the ranks in [from, to).
func (t *tree) removeRange(from, to int) {
	for from < to {
		p := t.seekRank(from)
		n := min(to-from, len(p.leaf().node.items)-p.leaf().index)
		if n == 0 {
			panic("collection: the range exceeds the collection")
		}
		t.remove(p, n)
		to -= n
	}
}

// repair restores the counts and node sizes along a path whose leaf has gained added items.
func (t *tree) repair(p path, added int, how fill) {
	t.count += added
	t.pages.spend(editWork)
	for depth := len(p) - 1; depth > 0; depth-- {
		n, parent, i := p[depth].node, p[depth-1].node, p[depth-1].index
		if added != 0 || n.dirty && parent.items[i].trim() != (trim{}) {
			parent.setCount(i, parent.items[i].count()+added)
		}
		switch limit, _ := t.pages.sizes.limits(n); {
		case len(n.items) == 0:
			t.removeChild(parent, i)
		case t.pages.sizes.overfull(n):
			t.split(parent, i, how)
		case added < 0 && n.bytes < limit/4:
			if !t.merge(parent, i-1) {
				t.merge(parent, i)
			}
		}
	}
	t.repairRoot(how)
}

// repairRoot adds or removes levels.
func (t *tree) repairRoot(how fill) {
	if len(t.root.items) == 0 {
		t.root = &node{}
	}
	for t.root.height > 0 && len(t.root.items) == 1 {
		page := t.root.items[0].child()
		t.root = t.pages.child(t.root, 0)
		t.pages.free(page)
	}
	for t.pages.sizes.overfull(t.root) {
		root := &node{height: t.root.height + 1}
		root.splice(0, 0, childItem(t.count, text{}, t.pages.addNode(t.root), trim{}))
		t.split(root, 0, how)
		t.root = root
	}
}

// removeChild deletes an empty child.
func (t *tree) removeChild(parent *node, i int) {
	t.pages.free(parent.items[i].child())
	t.pages.free(parent.items[i].key().page)
	parent.splice(i, i+1)
	if i == 0 && len(parent.items) > 0 {
		t.pages.free(parent.items[0].key().page)
		parent.setKey(0, text{})
	}
}

// merge moves child i+1 into child i, if both exist and the result leaves room to grow.
func (t *tree) merge(parent *node, i int) bool {
	if i < 0 || i+1 >= len(parent.items) {
		return false
	}
	left, right := t.pages.child(parent, i), t.pages.child(parent, i+1)
	if limit, _ := t.pages.sizes.limits(left); left.bytes+right.bytes > limit*3/4 {
		return false
	}
	gone := parent.items[i+1]
	if right.height > 0 {
		right.setKey(0, gone.key())
	} else {
		t.pages.free(gone.key().page)
	}
	left.splice(len(left.items), len(left.items), right.items...)
	t.pages.free(gone.child())
	parent.splice(i+1, i+2)
	parent.setCount(i, left.count())
	return true
}

// split divides an overfull child into as many nodes as it needs.
func (t *tree) split(parent *node, i int, how fill) {
	n := t.pages.child(parent, i)
	bounds := append(t.cuts(n, how), len(n.items))
	added := make([]item, len(bounds)-1)
	for k := range added {
		part := &node{height: n.height}
		part.splice(0, 0, n.items[bounds[k]:bounds[k+1]]...)
		var key text
		if n.height > 0 {
			key = part.items[0].key()
			part.setKey(0, text{})
		} else if t.keyed {
			key = t.separator(n.items[bounds[k]-1].key(), part.items[0].key())
		}
		added[k] = childItem(part.count(), key, t.pages.addNode(part), trim{})
	}
	n.splice(bounds[0], len(n.items))
	parent.setCount(i, n.count())
	parent.splice(i+1, i+1, added...)
}

// cuts returns the ascending indexes at which the later parts of an overfull node start.
func (t *tree) cuts(n *node, how fill) (at []int) {
	limit, fewest := t.pages.sizes.limits(n)
	target := limit
	if how == fillEvenly {
		target = n.bytes/((n.bytes+limit-1)/limit) + 1
	} else if t.keyed {
		target = limit * 3 / 4 // leave room for keys in between
	}
	bytes, items := 0, 0
	for k := range n.items {
		i, cut := k, k
		if how == fillRight {
			i, cut = len(n.items)-1-k, len(n.items)-k
		}
		size := prefixedBytes(len(n.items[i]))
		if items >= fewest && (bytes >= target || bytes+size > limit) {
			at, bytes, items = append(at, cut), 0, 0
		}
		bytes, items = bytes+size, items+1
	}
	slices.Sort(at)
	return at
}

// separator returns the shortest key above left that is not above right.
func (t *tree) separator(left, right text) text {
	a, b := left.inline, right.inline
	if n := commonPrefix(a, b); n == len(a) || n == len(b) {
		a, b = t.pages.load(left), t.pages.load(right)
	}
	return t.pages.newKey(b[:min(commonPrefix(a, b)+1, len(b))])
}

func commonPrefix(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
