package collection

import (
	"encoding/binary"

	"kahuna/internal/op"
)

// trim counts the elements that were removed from the ends of a subtree since its top page was
// written. The item that refers to the page stores the trim, and reading the page applies it: a leaf
// drops the elements, and an inner node passes the trim on to its first and last child.
//
// A removal at an end of the tree therefore writes only the head, until it empties a leaf. A page
// that is written has the trim applied, so its parent's item must then be written without one.
type trim struct{ front, back int }

// trim returns the trim of an inner node's item. It is negative if it is malformed.
func (it item) trim() trim {
	value := it.reference()
	_, n := binary.Uvarint(value)
	if n <= 0 || n == len(value) {
		return trim{}
	}
	front, k := binary.Uvarint(value[n:])
	back, m := binary.Uvarint(value[n+max(k, 0):])
	if k <= 0 || m <= 0 || front > BytesMax || back > BytesMax {
		return trim{front: -1}
	}
	return trim{int(front), int(back)}
}

// applyTrim removes elements from the ends of a node and does not make it dirty. It reports false
// if the trim would empty a leaf.
func (n *node) applyTrim(cut trim) bool {
	if cut == (trim{}) {
		return true
	}
	if cut.front < 0 || n.height == 0 && cut.front+cut.back >= len(n.items) {
		return false
	}
	dirty, ok := n.dirty, true
	if n.height == 0 {
		n.splice(len(n.items)-cut.back, len(n.items))
		n.splice(0, cut.front)
	} else {
		ok = n.trimChild(0, trim{front: cut.front}) && n.trimChild(len(n.items)-1, trim{back: cut.back})
	}
	n.dirty = dirty
	return ok
}

// trimChild adds to the trim of an inner node's item. It reports false if that would empty the child.
func (n *node) trimChild(i int, cut trim) bool {
	it := n.items[i]
	count, was := it.count()-cut.front-cut.back, it.trim()
	if count <= 0 || was.front < 0 {
		return false
	}
	if count < it.count() {
		n.replace(i, childItem(count, it.key(), it.child(), trim{was.front + cut.front, was.back + cut.back}))
	}
	return true
}

// trimFor returns the trim that removes n items at a position, or the zero trim if none does.
func (t *tree) trimFor(p path, n int) trim {
	at := p.leaf()
	if t.pages.view.Version() < op.V3 || len(p) == 1 || n == len(at.node.items) {
		return trim{}
	}
	first, _ := p.atEdges()
	if first {
		return trim{front: n}
	}
	if p.rank()+n == t.count {
		return trim{back: n}
	}
	return trim{}
}

// trim removes elements from the end of the tree to which a path leads.
func (t *tree) trim(p path, cut trim) {
	removed := cut.front + cut.back
	t.count -= removed
	t.pages.spend(editWork)
	p.leaf().node.applyTrim(cut)
	for depth := len(p) - 1; depth > 0; depth-- {
		parent, i := p[depth-1].node, p[depth-1].index
		if p[depth].node.dirty {
			parent.setCount(i, parent.items[i].count()-removed)
		} else {
			parent.applyTrim(cut)
		}
	}
}
