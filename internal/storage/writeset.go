package storage

import (
	"bytes"
	"hash/maphash"
	"slices"

	"kahuna/internal/storage/badgerx"
	"kahuna/internal/storage/history"
)

// write sets or deletes one key.
type write struct {
	key, value []byte
	deleted    bool
	seq        uint32 // position in the tail of a bufferTable
}

// size returns what the write counts against MaxBatchBytes.
func (w *write) size() int { return len(w.key) + len(w.value) + badgerx.EntryOverhead }

// writeSet holds the last write per key of a batch. It is a slice with an open-addressing hash
// table of indexes, which costs a third of a Go map because no key is copied to a string.
type writeSet struct {
	writes []*write    // the spare capacity holds writes for reuse
	table  []uint32    // index into writes plus 1, or 0 if free; the length is a power of two
	sorted bufferTable // orders the first sorted.keys writes for scans
	bytes  int
	// deletedChunks counts the deletions of chunks, including those that a later write has replaced.
	deletedChunks int64
	// edits and files change the history files. The commit adds their writes to the catalog.
	edits []history.Edit
	files history.Change
}

const (
	tableMin     = 64
	witnessBytes = 2 + 1 + badgerx.EntryOverhead // size of the write of witnessKey
)

var hashSeed = maphash.MakeSeed()

// slot returns the slot of the hash table that holds a key, or else the free slot for it.
func (s *writeSet) slot(key []byte) int {
	mask := len(s.table) - 1
	at := int(maphash.Bytes(hashSeed, key)) & mask
	for s.table[at] != 0 && !bytes.Equal(s.writes[s.table[at]-1].key, key) {
		at = (at + 1) & mask
	}
	return at
}

// find returns the write of a key, or nil.
func (s *writeSet) find(key []byte) *write {
	if len(s.writes) == 0 {
		return nil
	}
	n := s.table[s.slot(key)]
	if n == 0 {
		return nil
	}
	return s.writes[n-1]
}

// put adds a write. It replaces a write of the same key in place, so that the sorted runs stay valid.
func (s *writeSet) put(w write) {
	if len(s.table) < 2*(len(s.writes)+1) {
		s.grow()
	}
	at := s.slot(w.key)
	if s.table[at] == 0 {
		s.extend()
		s.table[at] = uint32(len(s.writes))
	} else {
		s.bytes -= s.writes[s.table[at]-1].size()
	}
	*s.writes[s.table[at]-1] = w
	s.bytes += w.size()
}

// extend appends an empty write.
func (s *writeSet) extend() {
	n := len(s.writes)
	s.writes = slices.Grow(s.writes, 1)[:n+1]
	if s.writes[n] == nil {
		s.writes[n] = new(write)
	}
}

func (s *writeSet) grow() {
	s.table = make([]uint32, max(tableMin, 2*len(s.table)))
	for i, w := range s.writes {
		s.table[s.slot(w.key)] = uint32(i + 1)
	}
}

// runs returns the writes as sorted runs. Keys that are added later do not appear in them.
func (s *writeSet) runs() []run {
	for _, w := range s.writes[s.sorted.keys:] {
		s.sorted.add(w)
	}
	s.sorted.sortTail()
	return s.sorted.runs
}

// writesIn reports whether the set writes a key of a span.
func (s *writeSet) writesIn(p span) bool {
	return slices.ContainsFunc(s.runs(), func(r run) bool { return newRunCursor(r, p).peek() != nil })
}

// reset empties the set. It keeps the memory unless that has grown large.
func (s *writeSet) reset() {
	if len(s.table) > 1<<14 {
		*s = writeSet{}
		return
	}
	for _, w := range s.writes {
		*w = write{}
	}
	clear(s.table)
	*s = writeSet{writes: s.writes[:0], table: s.table}
}
