package collection

import (
	"encoding/binary"
	"errors"
	"fmt"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// BytesMax limits the size of a collection, which is the size of its flat encoding: the elements
// and about one byte for each.
const BytesMax = 1 << 30

// The first byte of a collection's record is its format.
const (
	formatFlat = 1
	formatHead = 2
)

// head is a decoded record of formatHead. The fields are stored in this order.
type head struct {
	generation uint64
	lastPage   uint64
	bytes      uint64   // size of the flat encoding
	lastOrder  uint64   // of a hash: the position of the newest field in insertion order
	roots      [][]byte // encoded nodes; a sorted set has two, and a stream three
}

// IsHead reports whether a record's value is the head of a collection, and not a whole value.
func IsHead(t op.Type, value []byte) bool {
	return t.IsCollection() && len(value) > 0 && value[0] == formatHead
}

func decodeHead(b []byte) (h head, err error) {
	d := codec.NewDecoder(b)
	format := d.Byte()
	h.generation, h.lastPage, h.bytes, h.lastOrder = d.Uint(), d.Uint(), d.Uint(), d.Uint()
	for d.More() && !d.Bad() {
		h.roots = append(h.roots, d.Bytes())
	}
	if d.Bad() || format != formatHead || h.bytes > BytesMax {
		return head{}, fmt.Errorf("%w: its head cannot be decoded", ErrDamaged)
	}
	return h, nil
}

func (h *head) encode() []byte {
	size := 1 + 4*binary.MaxVarintLen64
	for _, root := range h.roots {
		size += prefixedBytes(len(root))
	}
	b := append(make([]byte, 0, size), formatHead)
	b = codec.AppendUint(b, h.generation, h.lastPage, h.bytes, h.lastOrder)
	for _, root := range h.roots {
		b = codec.AppendBytes(b, root)
	}
	return b
}

// base is the part of an open collection that does not depend on its type.
type base struct {
	kind    op.Type
	record  mvcc.Record // before the operation
	found   bool
	changed bool

	pages     pager
	trees     []tree
	bytes     int
	lastOrder uint64
	unsorted  [][]byte // the fields and values of a flat hash that are not in the tree yet
}

// Len returns the number of elements. It is 0 for a missing key.
func (c *base) Len() int { return c.trees[0].count }

// exists reports whether the collection needs its key.
func (c *base) exists() bool { return c.Len() > 0 || c.kind == op.TypeStream }

// Bytes returns the size of the flat encoding.
func (c *base) Bytes() int { return c.bytes }

// Record returns the key's record before the operation, and whether the key existed.
func (c *base) Record() (mvcc.Record, bool) { return c.record, c.found }

// Clear removes all elements in constant time.
func (c *base) Clear() {
	c.changed = c.changed || c.Len() > 0
	c.reset()
}

// reset makes the collection empty, with a new generation.
func (c *base) reset() {
	c.pages.restart()
	c.bytes, c.lastOrder, c.unsorted = 1, 0, nil
	c.makeTrees()
}

func (c *base) makeTrees() {
	switch c.kind {
	case op.TypeSortedSet:
		c.trees = make([]tree, 2)
	case op.TypeStream:
		c.trees = make([]tree, streamTrees)
	default:
		c.trees = make([]tree, 1)
	}
	for i := range c.trees {
		c.trees[i] = tree{pages: &c.pages, root: &node{}, keyed: c.kind != op.TypeList}
	}
}

// grow records a change and its effect on the size.
func (c *base) grow(bytes int) { c.bytes, c.changed = c.bytes+bytes, true }

// open decodes a key's record. An empty value is an empty collection.
func open(v mvcc.View, key []byte, kind op.Type, value []byte) *base {
	c := &base{kind: kind, pages: newPager(v, key)}
	c.pages.sizes = sizesOf(kind, v.Version())
	c.pages.spend(decodeWork)
	if !IsHead(kind, value) {
		c.reset()
		c.loadFlat(value)
		return c
	}
	h, err := decodeHead(value)
	check(err)
	c.pages.resume(h.generation, h.lastPage)
	c.bytes, c.lastOrder = int(h.bytes), h.lastOrder
	c.makeTrees()
	if len(h.roots) != len(c.trees) {
		c.pages.damaged(0, "has the wrong number of roots")
	}
	for i := range c.trees {
		if kind == op.TypeStream && len(h.roots[i]) == 1 { // an empty leaf
			continue
		}
		root, ok := decodeNode(h.roots[i])
		if !ok {
			c.pages.damaged(0, "has a malformed root")
		}
		c.trees[i].root, c.trees[i].count = root, root.count()
	}
	return c
}

// use opens a collection, calls fn and saves the changes if the status of its result is OK. The
// result then has Done and the new Rev.
func use(v mvcc.View, key []byte, kind op.Type, fn func(*base) op.Result) (res op.Result, err error) {
	rec, found, err := v.Get(op.Key(key))
	if err != nil {
		return op.Result{}, err
	}
	if found && rec.Type != kind {
		return op.Result{Status: op.WrongType}, nil
	}
	return catchPageError(func() op.Result {
		c := open(v, key, kind, rec.Value)
		defer c.pages.rollBack()
		c.record, c.found = rec, found
		opened := c.pages.generation
		res := fn(c)
		if res.Status == op.OK && !c.changed && IsHead(kind, rec.Value) && c.pages.generation == opened {
			c.pages.retain()
		}
		if res.Status != op.OK || !c.changed || !found && !c.exists() {
			return res
		}
		if status := c.checkSize(); status != op.OK {
			return op.Result{Status: status}
		}
		res.Done, res.Rev = true, c.save()
		return res
	})
}

// catchPageError runs a function that accesses pages, and returns the error that interrupts it.
func catchPageError(fn func() op.Result) (res op.Result, err error) {
	func() {
		defer catch(&err)
		res = fn()
	}()
	if errors.Is(err, ErrReadLimit) {
		return op.Result{Status: op.ReadLimit}, nil
	}
	return res, err
}

func (c *base) checkSize() op.Status {
	switch {
	case c.staysFlat():
		return c.checkSizeV1()
	case c.bytes > BytesMax:
		return op.CollectionFull
	}
	return op.OK
}

// save writes the collection, keeps its expiry time and returns its new revision.
func (c *base) save() uint64 {
	v, name := c.pages.view, op.Key(c.pages.key)
	if !c.exists() {
		c.pages.save()
		rev, err := v.Delete(name)
		check(err)
		return rev
	}
	rec := mvcc.Record{Type: c.kind, ExpireAt: c.record.ExpireAt}
	if c.staysFlat() {
		rec.Value = c.flat()
	} else {
		rec.Value = c.flush()
	}
	rec, err := v.Put(name, rec)
	check(err)
	return rec.Rev
}

// flush saves the pages and returns the head.
func (c *base) flush() []byte {
	h := head{generation: c.pages.generation, lastPage: c.pages.lastPage, bytes: uint64(c.bytes), lastOrder: c.lastOrder}
	for i := range c.trees {
		h.roots = append(h.roots, c.trees[i].root.encode())
	}
	c.pages.save()
	return h.encode()
}

const (
	// rebuildMin is the number of removed elements from which rebuilding is considered.
	rebuildMin = 1024
	// removalBytes is about what the removal of a long element writes, however long it is.
	removalBytes = 512
)

// cheaperToRebuild reports whether copying the elements that remain to a new generation writes
// less than removing the others. Sweep then deletes the old pages in the background.
func (c *base) cheaperToRebuild(removed int) bool {
	elements := c.Len()
	if c.kind == op.TypeStream {
		elements += c.trees[groupTree].count
	}
	if removed < rebuildMin {
		return false
	}
	copies := elements - removed
	if c.pages.view.Version() >= op.V3 {
		copies *= max(c.bytes/elements/removalBytes, 1)
	}
	return copies < removed/2
}
