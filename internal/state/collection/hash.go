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
type Hash struct{ *base }

// UseHash calls fn with the hash at a key, which is empty if the key is missing. The status is
// WrongType for a key of another type.
//
// If fn changes the hash and returns the status OK, UseHash saves the hash and sets Done and Rev in
// the result, or returns CollectionFull. After any other status nothing has changed. If a page
// cannot be read, fn is interrupted and UseHash returns the error.
func UseHash(v mvcc.View, key []byte, fn func(*Hash) op.Result) (op.Result, error) {
	return use(v, key, mvcc.TypeHash, func(c *base) op.Result { return fn(&Hash{c}) })
}

// Get returns the value of a field.
func (h *Hash) Get(field []byte) (value []byte, found bool) {
	p, found := h.trees[0].seekKey(field)
	if !found {
		return nil, false
	}
	return h.pages.load(p.item().value()), true
}

// ValueLen returns the length of a field's value without reading the value.
func (h *Hash) ValueLen(field []byte) (n int, found bool) {
	p, found := h.trees[0].seekKey(field)
	if !found {
		return 0, false
	}
	return p.item().value().size, true
}

// Set sets a field and reports whether it is new. An existing field keeps its position.
func (h *Hash) Set(field, value []byte) (added bool) {
	t := &h.trees[0]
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
	p, found := h.trees[0].seekKey(field)
	if found {
		h.grow(-prefixedBytes(len(field)) - prefixedBytes(p.item().value().size))
		h.trees[0].remove(p, 1)
	}
	return found
}

// All iterates over the fields and values in insertion order.
func (h *Hash) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		for _, it := range h.inOrder() {
			if !yield(h.pages.load(it.key()), h.pages.load(it.value())) {
				return
			}
		}
	}
}

// Fields iterates over the fields in insertion order.
func (h *Hash) Fields() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, it := range h.inOrder() {
			if !yield(h.pages.load(it.key())) {
				return
			}
		}
	}
}

func (h *Hash) inOrder() []item {
	items := slices.Collect(h.trees[0].items(0, h.Len(), false))
	slices.SortFunc(items, func(a, b item) int { return cmp.Compare(a.number(), b.number()) })
	return items
}

// Seek returns the number of fields below field in byte order.
func (h *Hash) Seek(field []byte) int { return h.trees[0].rankOf(field) }

// Range iterates over the fields and values with ranks in [from, to), in byte order of the fields.
func (h *Hash) Range(from, to int) iter.Seq2[[]byte, []byte] {
	return func(yield func(field, value []byte) bool) {
		for it := range h.trees[0].items(from, to, false) {
			if !yield(h.pages.load(it.key()), h.pages.load(it.value())) {
				return
			}
		}
	}
}

// At returns the field with a rank in byte order, and its value.
func (h *Hash) At(rank int) (field, value []byte) {
	it := h.trees[0].seekRank(rank).item()
	return h.pages.load(it.key()), h.pages.load(it.value())
}
