package collection

import (
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Expect announces that the operation passes over pages without keeping them, and that its result has
// at least bytes. It interrupts an operation whose result cannot fit. A rule calls it before it reads,
// if it knows the size, and again as the result grows.
func (c *base) Expect(bytes int) {
	p := &c.pages
	switch {
	case p.remote != nil && bytes > ReadBytesMax:
		check(ErrReadLimit)
	case p.remote != nil:
		p.readRoom = ReadBytesMax
		check(p.remote.Expect(bytes))
	case bytes > replyReadBytesMax && p.maySkip():
		check(mvcc.ErrNoRoom)
	}
}

// maySkip reports whether an operation may read fewer pages than it does at cluster version 2. In the
// state machine, the pages that it reads decide whether it fits into its log entry.
func (p *pager) maySkip() bool { return p.remote != nil || p.view.Version() >= op.V3 }

// excludedMax is the most elements that ExpectRange looks at.
const excludedMax = 1024

// ExpectRange is Expect for the ranks in [from, to) of a list, set or sorted set. The stored size
// determines their size only if few elements are outside the range.
func (c *base) ExpectRange(from, to int) {
	excluded := c.Len() - (to - from)
	if c.bytes <= replyReadBytesMax || excluded > min(excludedMax, to-from) || !c.pages.maySkip() {
		return
	}
	c.Expect(c.bytes - c.rangeBytes(0, from) - c.rangeBytes(to, c.Len()))
}

// rangeBytes returns the size of the ranks in [from, to) in the flat encoding. It reads no long element.
func (c *base) rangeBytes(from, to int) (bytes int) {
	for it := range c.trees[0].walk(from, to, false, false) {
		switch c.kind {
		case op.TypeList:
			bytes += prefixedBytes(it.value().size)
		case op.TypeSortedSet:
			bytes += prefixedBytes(it.key().size-scoreBytes) + prefixedBytes(scoreBytes)
		default:
			bytes += prefixedBytes(it.key().size)
		}
	}
	return bytes
}
