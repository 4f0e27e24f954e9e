// Package cursor maps scan positions to the integer cursors of SCAN, LOCKSCAN and SEQSCAN.
//
// A position is a slot and a name. The name does not fit into an integer, so a cursor holds a hash
// of it. The cursor of a position is therefore the same on every node and after a restart, and does
// not depend on partitions. A node finds the name in the first of these places that has it:
//
//  1. Its own Table, which holds the positions that it has recently issued.
//  2. The Table of a peer, at the cost of one RPC.
//  3. The slot itself, where the caller of Lookup searches for a name with that cursor.
//
// If the name is in no table and has been deleted, the scan repeats the slot.
//
// A Table never issues one cursor for two names. A collision between a name in one place and a name
// in another goes unnoticed and moves the scan within its slot. Its probability per lookup is the
// number of candidate names in that slot divided by 2^39.
package cursor

import (
	"bytes"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// A cursor holds a slot number in its low slotBits and the hash of a name in the hashBits above
// them. Hash 0 means the start of the slot. Cursors stay below 2^53, so clients that use
// floating-point numbers represent them exactly.
const (
	slotBits = 14
	hashBits = 39
)

const (
	// DefaultLimit is the number of positions that a node stores.
	DefaultLimit = 1 << 16
	// maxNameBytes limits the total size of the stored names.
	maxNameBytes = 32 << 20
	// peerTimeout bounds the wait for a peer. It applies only if no other peer has the position.
	peerTimeout = 500 * time.Millisecond
)

// positionRPC returns the name that a node stores for a cursor, or nothing.
// Late copy: it only reads.
var positionRPC = rpc.NewMethod[rpc.Uint, rpc.Raw](rpc.ScanPosition)

// Of returns the cursor of a position. Nodes of different versions must agree on it.
func Of(space op.Space, at op.Position) uint64 {
	if len(at.Name) == 0 {
		return uint64(at.Slot)
	}
	sum := sha256.Sum256(append([]byte{byte(space)}, at.Name...))
	hash := max(binary.BigEndian.Uint64(sum[:])>>(64-hashBits), 1)
	return hash<<slotBits | uint64(at.Slot)
}

// Table stores the names of cursors and evicts the least recently used. It is safe for concurrent
// use.
type Table struct {
	limit int
	peers rpc.Peers

	mu       sync.Mutex
	byCursor map[uint64]*list.Element
	used     *list.List // of *entry, most recently used first
	bytes    int        // total size of the stored names
}

type entry struct {
	cursor uint64
	name   []byte
}

// New returns a Table that stores up to limit positions and has no peers.
func New(limit int) *Table {
	return &Table{limit: limit, byCursor: map[uint64]*list.Element{}, used: list.New()}
}

// Connect makes the table share its positions with the peers, and registers its RPC handler. It
// must be called before the table is used.
func (t *Table) Connect(peers rpc.Peers) {
	t.peers = peers
	positionRPC.Handle(peers.Endpoint, func(_ context.Context, cursor rpc.Uint) (rpc.Raw, error) {
		return t.name(uint64(cursor)), nil
	})
}

// Issue stores a position and returns its cursor, or 0 if at is nil, which means the end of the
// scan. ok is false if the cursor stands for another name; the caller must then choose another
// position.
func (t *Table) Issue(space op.Space, at *op.Position) (cursor uint64, ok bool) {
	if at == nil {
		return 0, true
	}
	if cursor = Of(space, *at); len(at.Name) == 0 {
		return cursor, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e, found := t.byCursor[cursor]; found {
		t.used.MoveToFront(e)
		return cursor, bytes.Equal(e.Value.(*entry).name, at.Name)
	}
	t.byCursor[cursor] = t.used.PushFront(&entry{cursor, bytes.Clone(at.Name)})
	t.bytes += len(at.Name)
	for t.used.Len() > t.limit || t.bytes > maxNameBytes {
		oldest := t.used.Remove(t.used.Back()).(*entry)
		delete(t.byCursor, oldest.cursor)
		t.bytes -= len(oldest.name)
	}
	return cursor, true
}

// Lookup returns the position of a cursor. If neither this node nor a reachable peer stores it,
// Lookup returns the start of the cursor's slot and false.
func (t *Table) Lookup(ctx context.Context, space op.Space, cursor uint64) (at op.Position, found bool) {
	slot := uint16(cursor & (1<<slotBits - 1))
	if at = (op.Position{Slot: slot, Name: t.name(cursor)}); Of(space, at) == cursor {
		return at, true
	}
	for name := range positionRPC.Broadcast(ctx, t.peers, peerTimeout, rpc.Uint(cursor)) {
		if at.Name = name; Of(space, at) == cursor {
			return at, true
		}
	}
	return op.Position{Slot: slot}, false
}

// name returns the stored name of a cursor, or nil. The name stays stored, because a client may
// request the same page again.
func (t *Table) name(cursor uint64) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.byCursor[cursor]
	if !ok {
		return nil
	}
	t.used.MoveToFront(e)
	return e.Value.(*entry).name
}
