package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Group is one Raft group's view of the log. Entries and keys become visible when they are durable.
// It is safe for concurrent use, and calls take effect in log order.
//
// Group deliberately does not implement raft.MonotonicLogStore (hashicorp/raft#697, #704), but it
// allows no gaps either: an append must follow the last entry, if there is one. hashicorp/raft
// continues after a gap when it has installed a snapshot beyond its last entry. The group's owner
// must therefore delete all entries once such a snapshot is durable and before the next append. It
// must do so in the state machine's Restore, and before NewRaft if LastIndex is below the newest
// snapshot, because the process may have crashed in between. Until then appends return
// ErrNotContiguous.
//
// The owner must not delete entries at or above the snapshot, or any entries before the snapshot is
// durable, because the replica has promised to keep them.
type Group struct {
	log *Log
	id  uint32

	// firstQueued and lastQueued are the bounds of the entries after all queued calls, or 0 if
	// there are none. They are guarded by log.mu.
	firstQueued, lastQueued uint64

	mu      sync.RWMutex // Only the writer modifies the fields below.
	entries entries
	keys    map[string]value
}

// value is a stable store value and the location of its record.
type value struct {
	val  []byte
	seg  *segment
	size uint32
}

var (
	_ raft.LogStore    = (*Group)(nil)
	_ raft.StableStore = (*Group)(nil)
)

func (g *Group) bounds() (first, last uint64) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.entries.bounds()
}

// FirstIndex returns 0 if there are no entries.
func (g *Group) FirstIndex() (uint64, error) {
	first, _ := g.bounds()
	return first, g.log.usable()
}

// LastIndex returns 0 if there are no entries.
func (g *Group) LastIndex() (uint64, error) {
	_, last := g.bounds()
	return last, g.log.usable()
}

// GetLog reads an entry into out, whose Data and Extensions must not be modified. It returns
// raft.ErrLogNotFound for a missing entry. An unreadable or corrupt record stops the log, because
// the replica has promised to keep it.
func (g *Group) GetLog(index uint64, out *raft.Log) error {
	for {
		if err := g.log.usable(); err != nil {
			return err
		}
		s, ok := g.find(index)
		if !ok {
			return raft.ErrLogNotFound
		}
		if s.log != nil {
			*out = *s.log
			return nil
		}
		err := s.read(g.id, index, out)
		if err == nil {
			return nil
		}
		// The segment may have been removed meanwhile, after the entry was deleted or copied.
		if now, ok := g.find(index); !ok || now.seg != s.seg || now.off != s.off {
			continue
		}
		if err := g.log.usable(); err != nil {
			return err
		}
		return g.log.failStop(err)
	}
}

func (g *Group) find(index uint64) (slot, bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if s := g.entries.at(index); s != nil {
		return *s, true
	}
	return slot{}, false
}

// read reads the record from disk and verifies that it is the expected entry.
func (s slot) read(group uint32, index uint64, out *raft.Log) error {
	b := make([]byte, s.size)
	if _, err := s.seg.f.ReadAt(b, int64(s.off)); err != nil {
		return fmt.Errorf("reading log segment %d at byte %d: %w", s.seg.number, s.off, err)
	}
	r, err := decodeRecord(b)
	if err == nil {
		err = decodeEntry(r.payload, out)
	}
	if err == nil && (r.kind != kindEntry && r.kind != kindCopy || r.group != group || out.Index != index || out.Term != s.term) {
		err = fmt.Errorf("found group %d index %d term %d, want group %d index %d term %d",
			r.group, out.Index, out.Term, group, index, s.term)
	}
	if err != nil {
		return &CorruptError{Segment: s.seg.number, Offset: int64(s.off), Reason: err.Error()}
	}
	return nil
}

// StoreLog appends one entry like StoreLogs.
func (g *Group) StoreLog(e *raft.Log) error { return g.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries and returns when they are durable. They must be contiguous and follow
// the group's last entry. An empty group may start at any index above 0. StoreLogs does not retain
// logs.
func (g *Group) StoreLogs(logs []*raft.Log) error {
	b, err := g.append(logs, nil)
	if b == nil {
		return err
	}
	return b.wait(false)
}

// Append is the asynchronous form of StoreLogs. Unless Append returns an error, the writer calls
// ended exactly once, when the entries are durable and readable or have failed. The callback must
// not block or call the log. A group's callbacks run in call order unless the log has failed, and
// before any later blocking call returns.
func (g *Group) Append(logs []*raft.Log, ended func(error)) error {
	b, err := g.append(logs, ended)
	if b == nil && err == nil {
		ended(nil)
	}
	return err
}

// append adds entries to a batch and returns it, or nil if logs is empty.
func (g *Group) append(logs []*raft.Log, ended func(error)) (*batch, error) {
	if len(logs) == 0 {
		return nil, g.log.usable()
	}
	size := 0
	for i, e := range logs {
		size += entryBytes(e)
		if e.Index == 0 || e.Index == math.MaxUint64 || e.Index != logs[0].Index+uint64(i) {
			return nil, fmt.Errorf("%w: group %d: entry %d at position %d of a write that begins with %d",
				ErrNotContiguous, g.id, e.Index, i, logs[0].Index)
		}
	}
	cached := clone(logs)
	b, err := g.log.begin(size)
	if err != nil {
		return nil, err
	}
	if first := logs[0].Index; g.lastQueued != 0 && first != g.lastQueued+1 {
		g.log.abandon()
		return nil, fmt.Errorf("%w: group %d: entry %d after entry %d", ErrNotContiguous, g.id, first, g.lastQueued)
	}
	b.addEntries(g, logs, cached)
	b.ops[len(b.ops)-1].ended = ended
	g.log.end(b)
	return b, nil
}

// queued updates the queued bounds for a call that was added to a batch. It requires log.mu.
func (g *Group) queued(o *op) {
	switch o.kind {
	case kindEntry:
		if g.lastQueued == 0 {
			g.firstQueued = o.index
		}
		g.lastQueued = o.index + uint64(o.to-o.from) - 1
	case kindDeletePrefix:
		g.firstQueued = max(g.firstQueued, o.index+1)
	case kindDeleteSuffix:
		g.lastQueued = min(g.lastQueued, o.index-1)
	case kindRemove:
		g.firstQueued, g.lastQueued = 0, 0
	}
	if g.firstQueued > g.lastQueued || g.lastQueued == 0 {
		g.firstQueued, g.lastQueued = 0, 0
	}
}

// DeleteRange deletes the existing entries from low to high inclusive and returns when that is
// durable. It returns ErrMiddle unless they are a prefix or a suffix of the log.
func (g *Group) DeleteRange(low, high uint64) error {
	b, err := g.log.begin(0)
	if err != nil {
		return err
	}
	first, last := g.firstQueued, g.lastQueued
	switch {
	case last == 0 || low > high || high < first || low > last:
		g.log.abandon()
		return nil
	case low <= first:
		b.addDelete(g, kindDeletePrefix, min(high, last))
	case high >= last:
		b.addDelete(g, kindDeleteSuffix, low)
	default:
		g.log.abandon()
		return fmt.Errorf("%w: group %d: %d..%d of %d..%d", ErrMiddle, g.id, low, high, first, last)
	}
	g.log.end(b)
	return b.wait(true)
}

// Set stores a key and returns when it is durable. It does not retain its arguments.
func (g *Group) Set(key, val []byte) error {
	return g.SetAll(map[string][]byte{string(key): val}, nil)
}

// SetAll is Set and SetUint64 for several keys. They share a batch, so they take one sync, and a
// crash leaves either all of them or none.
func (g *Group) SetAll(values map[string][]byte, numbers map[string]uint64) error {
	all := map[string][]byte{}
	maps.Copy(all, values)
	for key, n := range numbers {
		all[key] = binary.LittleEndian.AppendUint64(nil, n)
	}
	if len(all) == 0 {
		return g.log.usable()
	}
	size := 0
	for key, val := range all {
		if len(key) > maxKeyBytes {
			return fmt.Errorf("%w: key of %d bytes, limit %d", ErrTooLarge, len(key), maxKeyBytes)
		}
		size += recordHeaderBytes + 2 + len(key) + len(val)
	}
	b, err := g.log.begin(size)
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		b.addSet(g, key, append([]byte(nil), all[key]...))
	}
	g.log.end(b)
	return b.wait(true)
}

// Get returns a copy of the value, or an error with the text "not found".
func (g *Group) Get(key []byte) ([]byte, error) {
	if err := g.log.usable(); err != nil {
		return nil, err
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	v, ok := g.keys[string(key)]
	if !ok {
		return nil, errNotFound
	}
	return append([]byte{}, v.val...), nil
}

// SetUint64 stores a number.
func (g *Group) SetUint64(key []byte, n uint64) error {
	return g.Set(key, binary.LittleEndian.AppendUint64(nil, n))
}

// GetUint64 returns 0 and an error with the text "not found" for a key that was never set.
func (g *Group) GetUint64(key []byte) (uint64, error) {
	v, err := g.Get(key)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, errors.New("log key does not hold a number")
	}
	return binary.LittleEndian.Uint64(v), nil
}
