package collection

import (
	"bytes"
	"iter"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Stream stores a stream as two ordered tables and a short state. Package streams defines their
// contents. Len is the number of entries, and Bytes includes the rows of both tables.
type Stream struct{ *base }

// The trees of a stream. That of the state has one item, so the state is always in the head.
const (
	entryTree = iota
	groupTree
	stateTree
	streamTrees
)

// UseStream is UseHash for a stream. Any change creates a missing key.
func UseStream(v mvcc.View, key []byte, fn func(*Stream) op.Result) (op.Result, error) {
	return use(v, key, op.TypeStream, func(c *base) op.Result { return fn(&Stream{c}) })
}

// StreamState returns the State and the Generation of a stream from its head alone.
func StreamState(value []byte) (state []byte, generation uint64, ok bool) {
	h, err := decodeHead(value)
	if err != nil || len(h.roots) != streamTrees {
		return nil, 0, false
	}
	root, ok := decodeNode(h.roots[stateTree])
	if !ok {
		return nil, 0, false
	}
	return root.items[0].value().inline, h.generation, true
}

// Entries returns the table of the entries.
func (s *Stream) Entries() Table { return Table{s.base, entryTree} }

// Groups returns the table of the consumer groups and their pending entries.
func (s *Stream) Groups() Table { return Table{s.base, groupTree} }

// Generation changes when the stream is replaced.
func (s *Stream) Generation() uint64 { return s.pages.generation }

// State returns what SetState has stored, or nil for a new stream.
func (s *Stream) State() []byte {
	row, _ := Table{s.base, stateTree}.Get(nil)
	return row.Value()
}

// SetState stores up to valueBytesMax bytes in the head.
func (s *Stream) SetState(state []byte) { Table{s.base, stateTree}.Put(nil, 0, state) }

// Damaged ends the operation with ErrDamaged.
func (s *Stream) Damaged(why string) { s.pages.damaged(0, why) }

// ExpectEntries is ExpectRange for the entries of a stream.
func (s *Stream) ExpectEntries(from, to int) {
	entries, groups := s.Entries(), s.Groups()
	excluded := entries.Len() - (to - from) + groups.Len()
	if s.bytes <= replyReadBytesMax || excluded > min(excludedMax, to-from) {
		return
	}
	s.Expect(s.bytes - len(s.State()) - groups.bytesIn(0, groups.Len()) - entries.bytesIn(0, from) - entries.bytesIn(to, entries.Len()))
}

// Table is an ordered map within a stream.
type Table struct {
	c     *base
	index int // in c.trees
}

// Row is an element of a Table. Its zero value has an empty value.
type Row struct {
	Key    []byte
	Number uint64
	value  text
	pages  *pager
}

// Value returns the row's value, which may need a page read. The row must still be in its table.
func (r Row) Value() []byte { return r.pages.load(r.value) }

func (t Table) tree() *tree { return &t.c.trees[t.index] }

func (t Table) row(it item) Row {
	return Row{Key: t.c.pages.load(it.key()), Number: it.number(), value: it.value(), pages: &t.c.pages}
}

func rowBytes(it item) int { return prefixedBytes(it.key().size) + prefixedBytes(it.value().size) }

// bytesIn returns the size of the ranks in [from, to). It reads no long key or value.
func (t Table) bytesIn(from, to int) (n int) {
	for it := range t.tree().walk(from, to, false, false) {
		n += rowBytes(it)
	}
	return n
}

// Len returns the number of rows.
func (t Table) Len() int { return t.tree().count }

// Seek returns the number of keys below key.
func (t Table) Seek(key []byte) int { return t.tree().rankOf(key) }

// At returns the row with a rank.
func (t Table) At(rank int) Row { return t.row(t.tree().seekRank(rank).item()) }

// Get returns the row with a key.
func (t Table) Get(key []byte) (row Row, found bool) {
	p, found := t.tree().seekKey(key)
	if !found {
		return Row{}, false
	}
	return t.row(p.item()), true
}

// Range iterates over the ranks in [from, to), from the highest if reverse is set.
func (t Table) Range(from, to int, reverse bool) iter.Seq[Row] {
	return decoded(t.tree().items(from, to, reverse), t.row)
}

// Put adds or replaces a row. Storing what the row already has is not a change.
func (t Table) Put(key []byte, number uint64, value []byte) {
	p, found := t.tree().seekKey(key)
	if !found {
		it := newItem(number, t.c.pages.newKey(key), t.c.pages.newValue(value))
		t.c.grow(rowBytes(it))
		t.tree().insert(p, it)
		return
	}
	old := p.item()
	if old.number() == number && bytes.Equal(t.c.pages.load(old.value()), value) {
		return
	}
	t.c.grow(prefixedBytes(len(value)) - prefixedBytes(old.value().size))
	t.tree().update(p, number, t.c.pages.newValue(value))
}

// Delete removes a row and reports whether it existed.
func (t Table) Delete(key []byte) bool {
	p, found := t.tree().seekKey(key)
	if found {
		t.c.grow(-rowBytes(p.item()))
		t.tree().remove(p, 1)
	}
	return found
}

// RemoveRange removes the ranks in [from, to).
func (t Table) RemoveRange(from, to int) {
	if t.c.cheaperToRebuild(to - from) {
		t.rebuildWithout(from, to)
		return
	}
	if from < to {
		t.c.grow(-t.bytesIn(from, to))
		t.tree().removeRange(from, to)
	}
}

// rebuildWithout copies all other rows of the stream to a new generation.
func (t Table) rebuildWithout(from, to int) {
	type copied struct {
		table      Table
		key, value []byte
		number     uint64
	}
	var all []copied
	for index := range streamTrees {
		table := Table{t.c, index}
		ranges := []int{0, table.Len()}
		if table == t {
			ranges = []int{0, from, to, t.Len()}
		}
		for bounds := range slices.Chunk(ranges, 2) {
			for row := range table.Range(bounds[0], bounds[1], false) {
				all = append(all, copied{table, row.Key, row.Value(), row.Number})
			}
		}
	}
	t.c.reset()
	t.c.grow(0)
	for _, row := range all {
		row.table.Put(row.key, row.number, row.value)
	}
}
