package collection

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// nodeSizes are the sizes in bytes above which nodes split.
type nodeSizes struct{ leaf, inner int }

// sizesOf returns the node sizes of a type. Lists, sorted sets and streams serve as queues, where
// every change leaves the old versions of a path in the history, so they have small nodes. Such a leaf
// also fits into its record, which saves the store a row.
func sizesOf(kind op.Type, rules op.ClusterVersion) nodeSizes {
	switch {
	case rules >= op.V3 && kind == op.TypeList:
		return nodeSizes{leaf: 1000, inner: 350}
	case kind == op.TypeStream:
		return nodeSizes{leaf: 1000, inner: innerBytesMax}
	case rules >= op.V3 && kind == op.TypeSortedSet:
		return nodeSizes{leaf: 750, inner: 350}
	}
	return nodeSizes{leaf: leafBytesMax, inner: innerBytesMax}
}

// These sizes trade the bytes that one change writes against the number of pages. They shape the
// stored trees, so changing one needs a new cluster version.
const (
	leafBytesMax  = 2000
	innerBytesMax = 700
	// innerItemsMin keeps the tree shallow if separators are long.
	innerItemsMin = 4
	// Longer keys and values get a page of their own. A prefix of such a key stays in the node and
	// decides most comparisons.
	keyBytesMax    = 256
	keyPrefixBytes = 64
	valueBytesMax  = 512
)

// text is a key or value in a node.
type text struct {
	inline []byte // all of it, or a prefix if page is not 0
	page   uint64
	size   int
}

func appendText(b []byte, t text) []byte {
	header := uint64(len(t.inline)) << 1
	if t.page == 0 {
		return append(binary.AppendUvarint(b, header), t.inline...)
	}
	b = append(binary.AppendUvarint(b, header|1), t.inline...)
	return binary.AppendUvarint(binary.AppendUvarint(b, t.page), uint64(t.size))
}

// cutText decodes the text at the start of b. ok is false if it is malformed.
func cutText(b []byte) (t text, rest []byte, ok bool) {
	header, n := binary.Uvarint(b)
	if n <= 0 || header>>1 > uint64(len(b)-n) {
		return text{}, nil, false
	}
	end := n + int(header>>1)
	t.inline, t.size, b = b[n:end:end], end-n, b[end:]
	if header&1 == 0 {
		return t, b, true
	}
	if t.page, n = binary.Uvarint(b); n <= 0 || t.page == 0 {
		return text{}, nil, false
	}
	size, m := binary.Uvarint(b[n:])
	if m <= 0 || size > BytesMax {
		return text{}, nil, false
	}
	t.size = int(size)
	return t, b[n+m:], true
}

// item is an encoded entry of a node: a number, a key and a value. It is immutable.
//
// In a leaf their meaning depends on the type of the collection. In an inner node, the number
// counts the elements below a child, the value is the child's page number followed by its trim if it
// has one, and the key is a lower bound of the child's keys. The key of an inner node's first item is
// empty, as are all keys of a list.
type item []byte

func newItem(number uint64, key, value text) item {
	b := make([]byte, 0, 16+len(key.inline)+len(value.inline))
	return appendText(appendText(binary.AppendUvarint(b, number), key), value)
}

func childItem(count int, key text, page uint64, cut trim) item {
	var b [3 * binary.MaxVarintLen64]byte
	value := binary.AppendUvarint(b[:0], page)
	if cut != (trim{}) {
		value = binary.AppendUvarint(binary.AppendUvarint(value, uint64(cut.front)), uint64(cut.back))
	}
	return newItem(uint64(count), key, text{inline: value})
}

func (it item) number() uint64 {
	v, _ := binary.Uvarint(it)
	return v
}

// texts returns the item without its number.
func (it item) texts() []byte {
	for i, b := range it {
		if b < 0x80 {
			return it[i+1:]
		}
	}
	return nil
}

// cutShort is cutText for the common text, which is inline and has a header of one byte.
func cutShort(b []byte) (inline, rest []byte, ok bool) {
	if len(b) == 0 || b[0]&0x81 != 0 || int(b[0]>>1) >= len(b) {
		return nil, nil, false
	}
	end := 1 + int(b[0]>>1)
	return b[1:end:end], b[end:], true
}

// afterText returns what follows the text at the start of b. ok is false if that is malformed.
func afterText(b []byte) (rest []byte, ok bool) {
	_, rest, ok = cutShort(b)
	if !ok {
		_, rest, ok = cutText(b)
	}
	return rest, ok
}

func (it item) key() text {
	key, _, _ := cutText(it.texts())
	return key
}

func (it item) value() text {
	rest, _ := afterText(it.texts())
	value, _, _ := cutText(rest)
	return value
}

// reference returns the value of an inner node's item.
func (it item) reference() []byte {
	rest, _ := afterText(it.texts())
	value, _, _ := cutShort(rest)
	return value
}

func (it item) count() int { return int(it.number()) }

func (it item) child() uint64 {
	page, _ := binary.Uvarint(it.reference())
	return page
}

func (it item) valid() bool {
	_, n := binary.Uvarint(it)
	if n <= 0 {
		return false
	}
	rest, ok := afterText(it[n:])
	if ok {
		rest, ok = afterText(rest)
	}
	return ok && len(rest) == 0
}

// prefixedBytes returns the size of n bytes with a length prefix.
func prefixedBytes(n int) int { return n + (bits.Len(uint(n)|1)+6)/7 }

// node is a decoded tree node. Its encoding is the height followed by the length-prefixed items.
type node struct {
	height     byte // 0 for a leaf
	items      []item
	bytes      int  // encoded size of the items
	dirty      bool // the node differs from its page by more than a trim
	prefetched bool
	rewritten  bool   // the page is a pending write of the same log operation
	usedBy     uint64 // the last operation of a Buffer that has used the node
}

func decodeNode(b []byte) (n *node, ok bool) {
	if len(b) < 2 {
		return nil, false
	}
	count, ok := countItems(b[1:])
	if !ok {
		return nil, false
	}
	n = &node{height: b[0], bytes: len(b) - 1, items: make([]item, 0, count+1)} // room for an insertion
	for b = b[1:]; len(b) > 0; {
		size, start := binary.Uvarint(b)
		it := item(b[start : start+int(size)])
		if !it.valid() || n.height > 0 && (it.number() == 0 || it.number() > BytesMax) {
			return nil, false
		}
		n.items, b = append(n.items, it), b[start+len(it):]
	}
	return n, true
}

// countItems counts the length-prefixed items in b. ok is false if a length is malformed.
func countItems(b []byte) (count int, ok bool) {
	for ; len(b) > 0; count++ {
		size, start := binary.Uvarint(b)
		if start <= 0 || size > uint64(len(b)-start) {
			return 0, false
		}
		b = b[start+int(size):]
	}
	return count, true
}

func (n *node) encode() []byte {
	b := append(make([]byte, 0, 1+n.bytes), n.height)
	for _, it := range n.items {
		b = codec.AppendBytes(b, it)
	}
	return b
}

// count returns the number of elements in and below the node.
func (n *node) count() int { return n.countBefore(len(n.items)) }

// countBefore returns the number of elements in and below the first i items.
func (n *node) countBefore(i int) (count int) {
	if n.height == 0 {
		return i
	}
	for _, it := range n.items[:i] {
		count += it.count()
	}
	return count
}

// splice replaces the items in [from, to).
func (n *node) splice(from, to int, items ...item) {
	for _, it := range n.items[from:to] {
		n.bytes -= prefixedBytes(len(it))
	}
	for _, it := range items {
		n.bytes += prefixedBytes(len(it))
	}
	n.items, n.dirty = slices.Replace(n.items, from, to, items...), true
}

// replace is splice for one item.
func (n *node) replace(i int, it item) {
	n.bytes += prefixedBytes(len(it)) - prefixedBytes(len(n.items[i]))
	n.items[i], n.dirty = it, true
}

// setKey replaces the key of an inner node's item.
func (n *node) setKey(i int, key text) {
	n.replace(i, childItem(n.items[i].count(), key, n.items[i].child(), n.items[i].trim()))
}

// setCount replaces the count of an inner node's item. The child must be dirty, so it has no trim.
func (n *node) setCount(i, count int) {
	old := n.items[i]
	if old.trim() != (trim{}) {
		n.replace(i, childItem(count, old.key(), old.child(), trim{}))
		return
	}
	counted := binary.AppendUvarint(make([]byte, 0, len(old)+1), uint64(count))
	n.replace(i, append(counted, old.texts()...))
}

// limits returns the size above which a node splits, and the fewest items of a full part.
func (s nodeSizes) limits(n *node) (bytes, items int) {
	if n.height == 0 {
		return s.leaf, 1
	}
	return s.inner, innerItemsMin
}

func (s nodeSizes) overfull(n *node) bool {
	bytes, items := s.limits(n)
	return n.bytes > bytes && len(n.items) >= 2*items
}
