package fsm

import (
	"bytes"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// cacheBytes is the approximate maximum capacity of a partition's record cache.
const cacheBytes = 8 << 20

// recordCache holds recently read or written current records in their stored form. An entry's
// writes reach the cache before the store, but only after the entry is committed. The cache is
// therefore never behind the store and never ahead of the log. No rollback is needed, because a
// failed batch stops the machine.
//
// A read adds what it found in the store only if no batch has started since it took its snapshot
// (see generation). Otherwise it could replace a newer record with an older one.
type recordCache struct {
	mu sync.RWMutex
	agingMap
	// pages, unless it is nil, holds the pages of collections, as those of owner.
	pages *PageCache
	owner uint64
	// generation is incremented at the start and at the end of each batch, so it is odd while a
	// batch is being applied.
	generation uint64
	// share returns the memory that the node currently allows this cache. If it is nil, the
	// capacity is cacheBytes.
	share func() int
}

// agingMap is a map of limited size. Records that are put move to the young map. When that map is
// full, it replaces the old one. The owner's mutex also guards the values.
type agingMap struct {
	young, old map[string]*cached
	bytes      int // size of young
	youngMax   int // the size of young at which put asks for the capacity again
}

func (m *agingMap) get(key []byte) (cached, bool) {
	if r := m.young[string(key)]; r != nil {
		return *r, true
	}
	if r := m.old[string(key)]; r != nil {
		return *r, true
	}
	return cached{}, false
}

func (m *agingMap) put(key []byte, r cached, capacity func() int) {
	if was := m.young[string(key)]; was != nil {
		m.bytes -= cost(key, *was)
		*was = r
	} else {
		entry := r // a copy, so that only new keys allocate
		m.young[string(key)] = &entry
	}
	if m.bytes += cost(key, r); m.bytes <= m.youngMax {
		return
	}
	if m.youngMax = capacity() / 2; m.bytes > m.youngMax {
		m.old, m.young, m.bytes = m.young, make(map[string]*cached, len(m.young)), 0
	}
}

// capacity returns the current capacity.
func (c *recordCache) capacity() int {
	if c.share == nil {
		return cacheBytes
	}
	return min(c.share(), cacheBytes)
}

// LimitCaches makes the record cache and the transaction cache follow share, which returns a size
// in bytes and must not block. It must be called before the machine is used.
func (m *Machine) LimitCaches(share func() int) {
	m.cache.share = share
	m.applier.txns.share = share
}

// cached is a stored record, or the fact that there is none.
type cached struct {
	value  []byte
	exists bool
}

func newRecordCache() *recordCache {
	return &recordCache{agingMap: agingMap{young: map[string]*cached{}}}
}

// advance marks the start or the end of a batch.
func (c *recordCache) advance() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation++
}

func (c *recordCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.young, c.old, c.bytes, c.generation = map[string]*cached{}, nil, 0, c.generation+2
	if c.pages != nil {
		c.owner = c.pages.newOwner()
	}
}

func (c *recordCache) currentGeneration() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.generation
}

// peek looks up a record. Any goroutine may call it.
func (c *recordCache) peek(key []byte) (cached, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.pages != nil && isPage(key) {
		return c.pages.get(c.owner, key)
	}
	return c.get(key)
}

// warm adds a record that a read found in a snapshot taken during the given generation. It does
// nothing if that generation is over.
func (c *recordCache) warm(generation uint64, key []byte, r cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if generation%2 == 0 && c.generation == generation {
		c.put(key, r)
	}
}

// put requires c.mu.
func (c *recordCache) put(key []byte, r cached) {
	if c.pages != nil && isPage(key) {
		c.pages.put(c.owner, key, r)
		return
	}
	c.agingMap.put(key, r, c.capacity)
}

// cost estimates the memory that a cache entry takes.
func cost(key []byte, r cached) int { return len(key) + len(r.value) + 64 }

func isCurrent(key []byte) bool { return key[0] == byte(storage.KindCurrent) }

// isPage reports whether the key of a current record or a chunk belongs to a collection's page.
func isPage(key []byte) bool { return op.Space(key[1]) == op.SpacePage }

// read returns a current record from the cache or else from the batch, and caches it.
func (c *recordCache) read(b *storage.Batch, key []byte) (value []byte, exists bool, err error) {
	r, ok := c.peek(key)
	if !ok {
		if value, exists, err = b.Get(key); err != nil {
			return nil, false, err
		}
		r = cached{bytes.Clone(value), exists}
	}
	c.mu.Lock()
	c.put(key, r)
	c.mu.Unlock()
	return r.value, r.exists, nil
}

// wrote records a write of the batch.
func (c *recordCache) wrote(key, value []byte, exists bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, cached{value, exists})
}

// Generation returns the cache generation to pass to Warm. Call it before taking the snapshot.
func (m *Machine) Generation() uint64 { return m.cache.currentGeneration() }

// Warm caches the current records of the keys that ops have read from the snapshot r.
func (m *Machine) Warm(generation uint64, r mvcc.Reader, ops []op.Op) error {
	for _, o := range ops {
		n := o.Target()
		if n.Key == nil {
			continue
		}
		key := storage.AppendCurrent(nil, n)
		if _, known := m.cache.peek(key); known {
			continue
		}
		value, exists, err := r.Get(key)
		if err != nil {
			return err
		}
		m.cache.warm(generation, key, cached{bytes.Clone(value), exists})
	}
	return nil
}
