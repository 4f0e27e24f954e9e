// Package cursor maps scan positions to the integer cursors of SCAN, LOCKSCAN and SEQSCAN.
package cursor

import (
	"container/list"
	"sync"

	"kahuna/internal/op"
)

// A cursor holds a slot number in its low slotBits and an ID in the idBits above them. ID 0 means
// the start of the slot; any other ID refers to a stored position within it. Cursors stay below
// 2^53, so clients that use floating-point numbers represent them exactly.
const (
	slotBits = 14
	idBits   = 38
)

// maxNameBytes limits the total size of the stored keys.
const maxNameBytes = 32 << 20

// Table stores positions within slots and evicts the least recently used. A scan whose ID was
// evicted, or came from another node, restarts its slot, so it can repeat keys but never misses
// one. A Table is safe for concurrent use.
type Table struct {
	limit int
	rand  func() uint64

	mu    sync.Mutex
	byID  map[uint64]*list.Element
	used  *list.List // of *entry, most recently used first
	bytes int        // total size of the stored keys
}

type entry struct {
	id    uint64
	space op.Space
	at    op.Position
}

// New returns a Table that stores up to limit positions and draws their IDs from rand.
func New(limit int, rand func() uint64) *Table {
	return &Table{limit: limit, rand: rand, byID: map[uint64]*list.Element{}, used: list.New()}
}

// Encode returns the cursor for a position, or 0 if at is nil, which means the end of the scan.
func (c *Table) Encode(space op.Space, at *op.Position) uint64 {
	if at == nil {
		return 0
	}
	if len(at.Name) == 0 {
		return uint64(at.Slot)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	id := c.unusedID()
	c.byID[id] = c.used.PushFront(&entry{id, space, *at})
	c.bytes += len(at.Name)
	for c.used.Len() > c.limit || c.bytes > maxNameBytes {
		oldest := c.used.Remove(c.used.Back()).(*entry)
		delete(c.byID, oldest.id)
		c.bytes -= len(oldest.at.Name)
	}
	return id<<slotBits | uint64(at.Slot)
}

// unusedID returns a free ID. IDs are random so that a cursor from before a restart does not match
// a new position.
func (c *Table) unusedID() uint64 {
	for {
		id := c.rand() >> (64 - idBits)
		if _, taken := c.byID[id]; id != 0 && !taken {
			return id
		}
	}
}

// Decode returns the position of a cursor. The position stays stored, because a client may request
// the same page again.
func (c *Table) Decode(space op.Space, cursor uint64) op.Position {
	slot := uint16(cursor & (1<<slotBits - 1))
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.byID[cursor>>slotBits]; ok {
		if r := e.Value.(*entry); r.space == space && r.at.Slot == slot {
			c.used.MoveToFront(e)
			return r.at
		}
	}
	return op.Position{Slot: slot}
}
