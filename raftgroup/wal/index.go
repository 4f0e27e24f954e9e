package wal

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// slot locates the record of one entry.
type slot struct {
	seg  *segment  // nil for a hole, which exists only during replay
	log  *raft.Log // the entry while it is cached
	term uint64
	off  uint32 // offset of the record in the segment
	size uint32 // size of the whole record
}

func (s *slot) release() {
	s.seg.addLive(-1, s.size)
	*s = slot{}
}

// maxHoles limits the slots that replay allocates for entries whose copies come later in the log.
const maxHoles = 1 << 24

// entries is the in-memory index of a group, with one slot per index starting at first. It has
// holes only during replay. Removing a prefix takes amortized time proportional to its length,
// because the rest is moved only when it is the smaller part.
type entries struct {
	first uint64 // index of slots[0]; undefined if there are no slots
	slots []slot
	spent int // dropped slots that the backing array still holds
}

func (e *entries) empty() bool { return len(e.slots) == 0 }

// bounds returns zeros if there are no entries.
func (e *entries) bounds() (first, last uint64) {
	if e.empty() {
		return 0, 0
	}
	return e.first, e.first + uint64(len(e.slots)) - 1
}

// at returns nil when there is no such entry.
func (e *entries) at(index uint64) *slot {
	if e.empty() || index < e.first || index-e.first >= uint64(len(e.slots)) {
		return nil
	}
	if s := &e.slots[index-e.first]; s.seg != nil {
		return s
	}
	return nil
}

// put sets a cell, leaving holes between it and the existing entries if necessary.
func (e *entries) put(index uint64, s slot) error {
	switch {
	case e.empty():
		e.first, e.spent = index, 0
	case index < e.first && e.first-index > maxHoles:
		return fmt.Errorf("entry %d is too far before entry %d", index, e.first)
	case index < e.first:
		e.slots = slices.Concat(make([]slot, e.first-index), e.slots)
		e.first, e.spent = index, 0
	case index-e.first > uint64(len(e.slots))+maxHoles:
		return fmt.Errorf("entry %d is too far after entry %d", index, e.first+uint64(len(e.slots)))
	}
	at := index - e.first
	for at >= uint64(len(e.slots)) {
		e.slots = append(e.slots, slot{})
	}
	e.slots[at].release()
	e.slots[at] = s
	s.seg.addLive(1, s.size)
	return nil
}

// deletePrefix clears all cells at or below index, and drops the holes that follow them.
func (e *entries) deletePrefix(index uint64) {
	for !e.empty() && (e.first <= index || e.slots[0].seg == nil) {
		e.slots[0].release()
		e.slots, e.first, e.spent = e.slots[1:], e.first+1, e.spent+1
	}
	if e.spent > len(e.slots)+64 {
		e.slots, e.spent = append([]slot(nil), e.slots...), 0
	}
}

// deleteSuffix clears all cells at or above index, and drops the holes that precede them.
func (e *entries) deleteSuffix(index uint64) {
	for i := range slices.Backward(e.slots) {
		if e.first+uint64(i) < index && e.slots[i].seg != nil {
			return
		}
		e.slots[i].release()
		e.slots = e.slots[:i]
	}
}

// hole returns an index without an entry between first and last.
func (e *entries) hole() (uint64, bool) {
	for i := range e.slots {
		if e.slots[i].seg == nil {
			return e.first + uint64(i), true
		}
	}
	return 0, false
}
