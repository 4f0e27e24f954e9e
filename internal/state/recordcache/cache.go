// Package recordcache caches the current records of all replicas on a node within one memory limit.
//
// Entries lie in large byte blocks and are found through a table of integers, so the garbage
// collector has no pointers to follow. A write reuses the place of the record that it replaces.
//
// The cache is never behind the store. The state machine writes each record to the cache before it
// commits the batch. Other goroutines add records that they have read from the store, and a Ticket
// rejects a record that a batch may have replaced since then:
//
//   - Every batch gets a stamp from a counter, and every entry keeps the stamp of its last write.
//   - A ticket holds the lowest stamp of any batch of its replica that had not committed yet.
//   - If such a batch has written the key, then a stamp at or above the ticket's is on the cached entry,
//     or was on an entry that its shard has dropped. Fill does nothing in both cases.
package recordcache

import (
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"
)

const (
	shardsMax     = 64
	shardBytesMin = 1 << 20
)

// Cache is the memory that the replicas of a node share. It grows on demand.
type Cache struct {
	seed   maphash.Seed
	shards []shard // the length is a power of two
	owners atomic.Uint32
	stamps atomic.Uint64
}

// New returns a cache that takes at most about capacity bytes.
func New(capacity int) *Cache {
	n := 1 << (bits.Len(uint(min(max(capacity/shardBytesMin, 1), shardsMax))) - 1)
	c := &Cache{seed: maphash.MakeSeed(), shards: make([]shard, n)}
	for i := range c.shards {
		c.shards[i].capacity = min(max(capacity/n, 2*blockBytes), shardBytesMax)
	}
	return c
}

// Stats describes the use of a Cache.
type Stats struct {
	Bytes, Records int64
	Hits, Misses   uint64
	// Full is set if a shard has reached its capacity, so that new records evict others.
	Full bool
}

// Stats returns the current size and the number of lookups so far.
func (c *Cache) Stats() (all Stats) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		all.Bytes, all.Records = all.Bytes+int64(s.bytes()), all.Records+int64(s.index.count)
		all.Hits, all.Misses = all.Hits+s.hits, all.Misses+s.misses
		all.Full = all.Full || s.isFull()
		s.mu.Unlock()
	}
	return all
}

// lock returns the locked shard of an owner's key.
func (c *Cache) lock(owner uint32, key []byte) (*shard, name) {
	h := maphash.Bytes(c.seed, key) + uint64(owner)*0x9e3779b97f4a7c15
	s := &c.shards[int(h>>40)&(len(c.shards)-1)]
	s.mu.Lock()
	return s, name{hash: uint32(h) | 1<<31, owner: owner, key: key}
}

// View is one replica's part of a Cache. Only the goroutine that applies the replica's batches may
// call Begin, End, Put, Forget and Clear. Any goroutine may call the other methods.
type View struct {
	cache *Cache
	owner atomic.Uint32 // identifies the view's entries until the next Clear

	mu    sync.Mutex
	stamp uint64 // of the open batch, or 0
	// cleared is set if Clear has dropped writes of the open batch.
	cleared bool
}

// NewView returns an empty view.
func (c *Cache) NewView() *View {
	v := &View{cache: c}
	v.Clear()
	return v
}

// Share returns a second view of the entries that v has now. The two must use disjoint keys from then
// on. Either can be cleared without affecting the other.
func (v *View) Share() *View {
	other := &View{cache: v.cache}
	other.owner.Store(v.owner.Load())
	return other
}

// Clear empties the view. The entries keep their memory until they are evicted.
func (v *View) Clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.owner.Store(v.cache.owners.Add(1))
	v.cleared = v.stamp != 0
}

// Begin starts a batch.
func (v *View) Begin() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stamp = v.cache.stamps.Add(1)
}

// End ends a batch, whose writes must be in the store.
func (v *View) End() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stamp, v.cleared = 0, false
}

// Record is a cached record, or the fact that the store has none.
type Record struct {
	Value  []byte
	Exists bool
}

// Get returns a copy of the record of a key. ok is false if it is not cached.
func (v *View) Get(key []byte) (r Record, ok bool) {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	return s.get(n)
}

// Use is like Get, but returns what extract makes of the value, or nil if none is cached. extract must not
// keep the value or use the cache.
func (v *View) Use(key []byte, extract func(value []byte) []byte) []byte {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	_, e := s.find(n)
	if e == nil || !e.has(flagExists) {
		return nil
	}
	e.set(flagUsed)
	return extract(e.value())
}

// Peek is like Get, but does not count as a use.
func (v *View) Peek(key []byte) (r Record, ok bool) {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	if _, e := s.find(n); e != nil {
		return e.record(), true
	}
	return Record{}, false
}

// Has reports whether a key is cached. It does not count as a use.
func (v *View) Has(key []byte) bool {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	_, e := s.find(n)
	return e != nil
}

// Matches reports whether a key is cached and, if so, whether it has a record for which test returns
// true. test must not keep the value or use the cache. Matches does not count as a use.
func (v *View) Matches(key []byte, test func(value []byte) bool) (matches, ok bool) {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	_, e := s.find(n)
	return e != nil && e.has(flagExists) && test(e.value()), e != nil
}

// Put caches a copy of a record that the open batch has written or read.
func (v *View) Put(key []byte, r Record) {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	s.put(n, r, v.stamp)
}

// Forget removes a key that the open batch has written.
func (v *View) Forget(key []byte) {
	s, n := v.cache.lock(v.owner.Load(), key)
	defer s.mu.Unlock()
	s.forget(n, v.stamp)
}

// Ticket adds records from the store to a view. The zero value adds none.
type Ticket struct {
	cache *Cache
	owner uint32
	since uint64
}

// Ticket returns a ticket for records that are read from a state of the store that is not older
// than this call.
func (v *View) Ticket() Ticket {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.cleared:
		return Ticket{}
	case v.stamp != 0:
		return Ticket{v.cache, v.owner.Load(), v.stamp}
	}
	return Ticket{v.cache, v.owner.Load(), v.cache.stamps.Load() + 1}
}

// Fill caches a copy of a record, unless it may be out of date. It replaces an entry from before the ticket.
func (t Ticket) Fill(key []byte, r Record) {
	if t.cache == nil {
		return
	}
	s, n := t.cache.lock(t.owner, key)
	defer s.mu.Unlock()
	var stamp uint64
	if _, e := s.find(n); e != nil {
		stamp = e.stamp()
	}
	if max(stamp, s.dropped) < t.since {
		s.put(n, r, stamp)
	}
}
