package collection

import (
	"cmp"
	"iter"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Hash maps fields to values. Its tree is ordered by field, and the number of each item is the
// field's position in insertion order.
type Hash struct {
	*base
	lookups int // see lookup
}

// UseHash calls fn with the hash at a key, which is empty if the key is missing. The status is
// WrongType for a key of another type.
//
// If fn changes the hash and returns the status OK, UseHash saves the hash and sets Done and Rev in
// the result, or returns CollectionFull. After any other status nothing has changed. If a page
// cannot be read, fn is interrupted and UseHash returns the error.
func UseHash(v mvcc.View, key []byte, fn func(*Hash) op.Result) (op.Result, error) {
	return use(v, key, op.TypeHash, func(c *base) op.Result { return fn(&Hash{base: c}) })
}

// Get returns the value of a field.
func (h *Hash) Get(field []byte) (value []byte, found bool) {
	t, found := h.lookup(field)
	return h.pages.load(t), found
}

// ValueLen returns the length of a field's value without reading the value.
func (h *Hash) ValueLen(field []byte) (n int, found bool) {
	t, found := h.lookup(field)
	return t.size, found
}

// Set sets a field and reports whether it is new. An existing field keeps its position.
func (h *Hash) Set(field, value []byte) (added bool) {
	t := h.tree()
	p, found := t.seekKey(field)
	if found {
		h.grow(prefixedBytes(len(value)) - prefixedBytes(p.item().value().size))
		t.update(p, p.item().number(), h.pages.newValue(value))
		return false
	}
	h.lastOrder++
	h.grow(prefixedBytes(len(field)) + prefixedBytes(len(value)))
	t.insert(p, newItem(h.lastOrder, h.pages.newKey(field), h.pages.newValue(value)))
	return true
}

// Delete removes a field and reports whether it existed.
func (h *Hash) Delete(field []byte) bool {
	p, found := h.tree().seekKey(field)
	if found {
		h.grow(-prefixedBytes(len(field)) - prefixedBytes(p.item().value().size))
		h.tree().remove(p, 1)
	}
	return found
}

// All iterates over the fields in insertion order. It reads their values only if values is set.
func (h *Hash) All(values bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		if h.unsorted != nil {
			for pair := range slices.Chunk(h.unsorted, 2) {
				if !yield(h.decode(text{inline: pair[0]}, text{inline: pair[1]}, values)) {
					return
				}
			}
			return
		}
		items := h.collect(values)
		slices.SortFunc(items, func(a, b item) int { return cmp.Compare(a.number(), b.number()) })
		for run := range slices.Chunk(items, prefetchItems) {
			h.pages.prefetch(&node{items: run})
			for _, it := range run {
				if !yield(h.decode(it.key(), it.value(), values)) {
					return
				}
			}
		}
	}
}

// collect returns all items. Without values it returns copies that have none, so that the pages
// need not stay in memory.
func (h *Hash) collect(values bool) (items []item) {
	bytes := 0
	for it := range h.tree().walk(0, h.Len(), false, false) {
		if !values {
			it = newItem(it.number(), it.key(), text{})
			bytes += prefixedBytes(it.key().size)
			h.Expect(bytes)
		}
		items = append(items, it)
	}
	return items
}

// prefetchItems is the number of fields whose long values are announced together.
const prefetchItems = 256

// Seek returns the number of fields below field in byte order.
func (h *Hash) Seek(field []byte) int { return h.tree().rankOf(field) }

// Range is All for the ranks in [from, to), in byte order of the fields.
func (h *Hash) Range(from, to int, values bool) iter.Seq2[[]byte, []byte] {
	return decodedPairs(h.tree().walk(from, to, false, values), func(it item) ([]byte, []byte) {
		return h.decode(it.key(), it.value(), values)
	})
}

// decode returns a field and, if values is set, its value.
func (h *Hash) decode(field, value text, values bool) ([]byte, []byte) {
	if !values {
		value = text{}
	}
	return h.pages.load(field), h.pages.load(value)
}
