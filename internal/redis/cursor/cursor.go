// Package cursor maps scan positions to the integer cursors of SCAN, HSCAN and the other scans.
//
// A position has a slot and a name. The name does not fit into an integer, so a cursor holds a hash
// of the position, which does not depend on nodes or partitions. A node finds the position in its own
// Table, which holds those that it has recently issued, or else in the Table of a peer. If no table
// has it, the scan continues at the start of a slot that is not after the position, and so repeats names.
//
// A Table never issues one cursor for two positions. A collision between the tables of two nodes goes
// unnoticed. For a lookup at another node than the issuing one, its probability is the number of that
// node's positions in nearby slots, divided by about 2^39.
package cursor

import (
	"bytes"
	"container/list"
	"context"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const (
	// DefaultLimit is the number of positions that a node stores.
	DefaultLimit = 1 << 16
	// storedBytesMax limits the total size of the stored positions.
	storedBytesMax = 32 << 20
	// peerTimeout bounds the wait for a peer. It applies only if no other peer has the position.
	peerTimeout = 500 * time.Millisecond
)

// positionRPC returns the position that a node stores for a cursor, or nothing.
// Late copy: it only reads.
var positionRPC = rpc.NewMethod[rpc.Uint, rpc.Raw](rpc.ScanPosition)

// Table stores the positions of cursors and evicts the least recently used. It is safe for concurrent
// use.
type Table struct {
	limit int
	peers rpc.Peers

	mu       sync.Mutex
	byCursor map[uint64]*list.Element
	used     *list.List // of *entry, most recently used first
	bytes    int        // total size of the stored positions
}

type entry struct {
	cursor uint64
	stored []byte // see encode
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
		return t.stored(uint64(cursor)), nil
	})
}

// Issue stores a position and returns its cursor. ok is false if the cursor stands for another
// position; the caller must then choose another one.
func (t *Table) Issue(space op.Space, at Position, version op.ClusterVersion) (cursor uint64, ok bool) {
	if len(at.Name) == 0 {
		return uint64(at.Slot), true
	}
	cursor, stored := encode(space, at, version)
	t.mu.Lock()
	defer t.mu.Unlock()
	if e, found := t.byCursor[cursor]; found {
		t.used.MoveToFront(e)
		return cursor, bytes.Equal(e.Value.(*entry).stored, stored)
	}
	t.byCursor[cursor] = t.used.PushFront(&entry{cursor, stored})
	t.bytes += len(stored)
	for t.used.Len() > t.limit || t.bytes > storedBytesMax {
		oldest := t.used.Remove(t.used.Back()).(*entry)
		delete(t.byCursor, oldest.cursor)
		t.bytes -= len(oldest.stored)
	}
	return cursor, true
}

// Lookup returns the position of a cursor. If neither this node nor a reachable peer stores it,
// Lookup returns the start of the cursor's slot.
func (t *Table) Lookup(ctx context.Context, space op.Space, cursor uint64) Position {
	start := Position{Slot: slotOf(cursor)}
	if cursor == uint64(start.Slot) {
		return start
	}
	if at, ok := decode(space, cursor, t.stored(cursor)); ok {
		return at
	}
	for stored := range positionRPC.Broadcast(ctx, t.peers, peerTimeout, rpc.Uint(cursor)) {
		if at, ok := decode(space, cursor, stored); ok {
			return at
		}
	}
	return start
}

// stored returns the encoded position of a cursor, or nil. It stays stored, because a client may
// request the same page again.
func (t *Table) stored(cursor uint64) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.byCursor[cursor]
	if !ok {
		return nil
	}
	t.used.MoveToFront(e)
	return e.Value.(*entry).stored
}
