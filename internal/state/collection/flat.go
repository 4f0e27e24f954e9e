package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The flat encoding of a collection is formatFlat followed by length-prefixed strings:
//
//	hash        field and value, in insertion order
//	list        elements, from head to tail
//	set         members, in byte order
//	sorted set  member and score (see FlatScore), by rank
//	stream      key and value of each row of Stream.Entries
//
// Cluster version 1 stores hashes and lists in it. Reads of a whole value of any type return it.

// FlatFormat is the first byte of the flat encoding.
const FlatFormat = formatFlat

// FlatBytesMax is the size of the largest collection that Flatten returns.
const FlatBytesMax = 4 << 20

// FlatScore decodes a score of the flat encoding, which is a big-endian IEEE 754 number.
func FlatScore(b []byte) float64 {
	if len(b) != scoreBytes {
		return math.NaN()
	}
	return math.Float64frombits(binary.BigEndian.Uint64(b))
}

// FlatStrings returns the strings of a flat encoding. They alias b and are never nil.
func FlatStrings(b []byte) (all [][]byte, err error) {
	if len(b) == 0 {
		return nil, nil
	}
	d := codec.NewDecoder(b[1:])
	for d.More() && !d.Bad() {
		s := d.Bytes()
		if s == nil {
			s = []byte{}
		}
		all = append(all, s)
	}
	if b[0] != formatFlat || d.Bad() {
		return nil, fmt.Errorf("%w: its value cannot be decoded", ErrDamaged)
	}
	return all, nil
}

// Size returns the size of a record's value or, for a collection, of its flat encoding.
func Size(t op.Type, value []byte) int {
	if IsHead(t, value) {
		if h, err := decodeHead(value); err == nil {
			return int(h.bytes)
		}
	}
	return len(value)
}

// HasPages reports whether a record's value may refer to pages.
func HasPages(t op.Type, value []byte) bool {
	if !IsHead(t, value) {
		return false
	}
	h, err := decodeHead(value)
	return err != nil || h.lastPage > 0
}

// Flatten returns the flat encoding of a record that holds a collection, or nil if that exceeds
// FlatBytesMax. It returns any other value as it is. v must show the record's pages.
func Flatten(v mvcc.View, key []byte, t op.Type, value []byte) (flat []byte, err error) {
	if !IsHead(t, value) {
		return value, nil
	}
	if Size(t, value) > FlatBytesMax {
		return nil, nil
	}
	defer catch(&err)
	c := open(v, key, t, value)
	c.pages.readRoom = math.MaxInt
	return c.flat(), nil
}

func (c *base) flat() []byte {
	b := append(make([]byte, 0, c.bytes), formatFlat)
	switch c.kind {
	case op.TypeHash:
		for field, value := range (&Hash{base: c}).All(true) {
			b = codec.AppendBytes(codec.AppendBytes(b, field), value)
		}
	case op.TypeList:
		for element := range (&List{c}).Range(0, c.Len(), false) {
			b = codec.AppendBytes(b, element)
		}
	case op.TypeSet:
		for member := range (&Set{c}).Range(0, c.Len()) {
			b = codec.AppendBytes(b, member)
		}
	case op.TypeSortedSet:
		for member, score := range (&SortedSet{c}).Range(0, c.Len(), false) {
			b = binary.BigEndian.AppendUint64(append(codec.AppendBytes(b, member), scoreBytes), math.Float64bits(score))
		}
	case op.TypeStream:
		entries := (&Stream{c}).Entries()
		for row := range entries.Range(0, entries.Len(), false) {
			b = codec.AppendBytes(codec.AppendBytes(b, row.Key), row.Value())
		}
	}
	return b
}

// loadFlat puts a flat hash or list into an empty collection. All elements go into the root, which
// the first change splits into pages. A hash is not sorted into its tree until that is needed.
func (c *base) loadFlat(value []byte) {
	all, err := FlatStrings(value)
	check(err)
	c.pages.spend(len(all) / itemsPerWork)
	switch t := &c.trees[0]; {
	case len(all) == 0:
		return
	case c.kind == op.TypeList:
		items := make([]item, len(all))
		for i, element := range all {
			items[i] = newItem(0, text{}, c.pages.newValue(element))
		}
		t.root.splice(0, 0, items...)
		t.count = len(all)
	case c.kind == op.TypeHash && len(all)%2 == 0:
		c.unsorted, t.count, c.lastOrder = all, len(all)/2, uint64(len(all)/2)
	default:
		check(fmt.Errorf("%w: key %q has a malformed value", ErrDamaged, c.pages.key))
	}
	c.bytes = len(value)
}

// tree returns the tree of a hash, after sorting a flat hash into it.
func (h *Hash) tree() *tree {
	if all := h.unsorted; all != nil {
		order, items := make([]int, h.Len()), make([]item, h.Len())
		for i := range order {
			order[i] = i
		}
		slices.SortFunc(order, func(a, b int) int { return bytes.Compare(all[2*a], all[2*b]) })
		for k, i := range order {
			items[k] = newItem(uint64(i+1), h.pages.newKey(all[2*i]), h.pages.newValue(all[2*i+1]))
		}
		h.trees[0].root.splice(0, 0, items...)
		h.unsorted = nil
	}
	return &h.trees[0]
}

// unsortedLookupsMax is the number of linear searches that cost as much as sorting a flat hash.
const unsortedLookupsMax = 32

// lookup returns the value of a field.
func (h *Hash) lookup(field []byte) (value text, found bool) {
	if h.lookups++; h.unsorted != nil && h.lookups <= unsortedLookupsMax {
		for pair := range slices.Chunk(h.unsorted, 2) {
			if bytes.Equal(pair[0], field) {
				return text{inline: pair[1], size: len(pair[1])}, true
			}
		}
		return text{}, false
	}
	p, found := h.tree().seekKey(field)
	if found {
		value = p.item().value()
	}
	return value, found
}

// Flat returns the flat encoding of a hash, or nil if it is empty. Unless values is set, all values are
// empty.
func (h *Hash) Flat(values bool) (b []byte) {
	if values {
		h.Expect(h.Bytes())
	}
	for field, value := range h.All(values) {
		b = AppendFlat(b, field, value)
	}
	return b
}

// AppendFlat appends strings to a flat encoding, which may be nil.
func AppendFlat(b []byte, all ...[]byte) []byte {
	if len(b) == 0 {
		b = append(b, formatFlat)
	}
	for _, s := range all {
		b = codec.AppendBytes(b, s)
	}
	return b
}
