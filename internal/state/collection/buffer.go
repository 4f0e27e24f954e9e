package collection

import (
	"maps"
	"slices"

	"kahuna/mvcc"
)

// Buffer keeps the pages of a transaction decoded from one operation to the next, so that a page
// that changes many times is encoded once. Each operation still writes the head to the view, and one
// that fails leaves the Buffer as it was. The zero value is empty.
//
// The view's pages are incomplete until Flush. A transaction that undoes writes to its view must
// flush at the point to which it may return, and clear the Buffer when it returns there.
type Buffer struct {
	sets       map[string]bufferedSet // by key
	bytes      int
	operations uint64
}

type bufferedSet struct {
	pageSet
	bytes int // its share of Buffer.bytes
}

// bufferedNodeBytes and bufferedNameBytes estimate the memory of a decoded node and of a map entry.
const bufferedNodeBytes, bufferedNameBytes = 2 << 10, 256

// Bytes estimates the memory of the pages.
func (b *Buffer) Bytes() int { return b.bytes }

// Clear discards all pages.
func (b *Buffer) Clear() { b.sets, b.bytes = nil, 0 }

// Flush writes the changed pages to the view and clears the Buffer.
func (b *Buffer) Flush(v mvcc.View) (err error) {
	if len(b.sets) == 0 {
		return nil
	}
	defer b.Clear()
	defer catch(&err)
	for _, key := range slices.Sorted(maps.Keys(b.sets)) {
		p := pager{view: v, key: []byte(key), pageSet: b.sets[key].pageSet}
		p.flush()
	}
	return nil
}

// put replaces the pages of a key.
func (b *Buffer) put(key []byte, s pageSet) {
	bytes := len(s.nodes)*bufferedNodeBytes + (len(s.texts)+len(s.freed))*bufferedNameBytes + s.textBytes
	b.bytes += bytes - b.sets[string(key)].bytes
	if bytes == 0 {
		delete(b.sets, string(key))
		return
	}
	if b.sets == nil {
		b.sets = map[string]bufferedSet{}
	}
	b.sets[string(key)] = bufferedSet{s, bytes}
}

// resume continues a stored generation, with the pages that the view's Buffer has of it.
func (p *pager) resume(generation, lastPage uint64) {
	p.pageSet, p.lastPage = pageSet{generation: generation, lastStored: lastPage}, lastPage
	if p.remote == nil {
		return
	}
	b := p.remote.Buffer()
	s, ok := b.sets[string(p.key)]
	if !ok || s.generation != generation {
		return
	}
	b.operations++
	p.pageSet, p.undo = s.pageSet, undoLog{operation: b.operations, lastPage: lastPage}
}

// save ends an operation that has changed the collection.
func (p *pager) save() {
	if p.remote == nil {
		p.flush()
	}
	p.retain()
}

// retain hands the pages to the view's Buffer, if it has one.
func (p *pager) retain() {
	if p.remote != nil {
		p.remote.Buffer().put(p.key, p.pageSet)
		p.undo = undoLog{}
	}
}

// undoLog holds what an operation must restore in the maps that it shares with a Buffer. Unchanged
// nodes need no entry, because they can be read again.
type undoLog struct {
	operation uint64 // 0 if the pager shares nothing
	lastPage  uint64 // before the operation
	nodes     []savedNode
	texts     []savedText
}

type savedNode struct {
	page uint64
	node node
}

type savedText struct {
	page    uint64
	content []byte
}

// saveNode must be called before the operation changes or frees a node.
func (u *undoLog) saveNode(page uint64, n *node) {
	if u.operation == 0 || n.usedBy == u.operation {
		return
	}
	if n.dirty {
		saved := *n
		saved.items = slices.Clone(n.items)
		u.nodes = append(u.nodes, savedNode{page, saved})
	}
	n.usedBy = u.operation
}

// saveText must be called before the operation frees a long key or value.
func (u *undoLog) saveText(page uint64, content []byte) {
	if page <= u.lastPage {
		u.texts = append(u.texts, savedText{page, content})
	}
}

// rollBack reverts the operation's changes to the Buffer, unless it was saved. The pager must not use
// these pages afterwards.
func (p *pager) rollBack() {
	u := p.undo
	if u.operation == 0 {
		return
	}
	p.undo = undoLog{}
	maps.DeleteFunc(p.nodes, func(_ uint64, n *node) bool { return n.usedBy == u.operation })
	maps.DeleteFunc(p.texts, func(page uint64, _ []byte) bool { return page > u.lastPage })
	for _, s := range u.nodes {
		p.nodes[s.page] = &s.node
	}
	for _, s := range u.texts {
		p.texts[s.page] = s.content
	}
}
