package fsm

import (
	"cmp"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/state/recordcache"
	"kahuna/internal/storage"
)

// Caches is the memory for current records, pages and chunks that the replicas of a node share.
type Caches struct {
	// AfterWrite, if set, is called on the apply goroutine after a batch has written a record to the cache,
	// where readers see it before the batch ends. Simulations pause in it.
	AfterWrite func()

	records *recordcache.Cache
	// pages holds the pages of collections and all chunks. It is separate, so that neither a busy collection
	// nor large values evict the records of other keys and of locks.
	pages *recordcache.Cache
	// children maps the IDs of split children that are not open yet to their *recordcache.View.
	children sync.Map
}

// defaultCacheBytes is the size of each cache of a machine that shares none.
const defaultCacheBytes = 8 << 20

// NewCaches returns caches of about the given sizes in bytes. A size of 0 selects a default.
func NewCaches(recordBytes, pageBytes int) *Caches {
	records := recordcache.New(cmp.Or(recordBytes, defaultCacheBytes))
	return &Caches{records: records, pages: recordcache.New(cmp.Or(pageBytes, defaultCacheBytes))}
}

// RecordStats describes the use of the record cache.
func (c *Caches) RecordStats() recordcache.Stats { return c.records.Stats() }

// UseCaches makes the machine use shared, unless it is nil. It must be called before the machine is
// used.
func (m *Machine) UseCaches(shared *Caches) {
	if shared == nil {
		return
	}
	m.cache.shared, m.cache.records, m.cache.pages = shared, shared.records.NewView(), shared.pages.NewView()
	if view, ok := shared.children.LoadAndDelete(m.id); ok && m.Initialized() && m.Applied() == ChildIndex {
		m.cache.records = view.(*recordcache.View)
	}
}

// cached is a stored record, or the fact that there is none.
type cached = recordcache.Record

// recordCache is a replica's part of Caches. It holds recently read or written current records in
// their stored form. An entry's writes reach the cache before the store, but only after the entry
// is committed. The cache is therefore never behind the store and never ahead of the log. No
// rollback is needed, because a failed batch stops the machine.
type recordCache struct {
	shared  *Caches
	records *recordcache.View
	pages   *recordcache.View
	// generation is incremented at the start and at the end of each batch, so it is odd while a
	// batch is being applied.
	generation atomic.Uint64
	// cold is positive while recent entries have needed records that were not cached.
	cold atomic.Int32
}

func newRecordCache() *recordCache {
	own := NewCaches(0, 0)
	return &recordCache{shared: own, records: own.records.NewView(), pages: own.pages.NewView()}
}

func (c *recordCache) beginBatch() {
	c.generation.Add(1)
	c.records.Begin()
	c.pages.Begin()
}

func (c *recordCache) endBatch() {
	c.records.End()
	c.pages.End()
	c.generation.Add(1)
}

func (c *recordCache) clear() {
	c.generation.Add(2)
	c.records.Clear()
	c.pages.Clear()
}

// passOn lets a split child start with the cached records of its range.
func (c *recordCache) passOn(child uint32) { c.shared.children.Store(child, c.records.Share()) }

// viewFor returns the view that caches a key.
func (c *recordCache) viewFor(key []byte) *recordcache.View {
	if isPage(key) {
		return c.pages
	}
	return c.records
}

// peek looks up a current record or a chunk. Any goroutine may call it.
func (c *recordCache) peek(key []byte) (r cached, ok bool) {
	if isCurrent(key) {
		return c.viewFor(key).Get(key)
	}
	if isFirstChunk(key) {
		r.Value = c.useChunk(key, clip)
		r.Exists = r.Value != nil
	}
	return r, r.Exists
}

func isCurrent(key []byte) bool { return key[0] == byte(storage.KindCurrent) }

// isPage reports whether the key of a current record or a chunk belongs to a collection's page.
func isPage(key []byte) bool { return op.Space(key[1]) == op.SpacePage }

// read returns the value of a key from the cache or else from the batch, and caches it.
func (c *recordCache) read(b *storage.Batch, key []byte) (value []byte, exists bool, err error) {
	if r, ok := c.peek(key); ok {
		return r.Value, r.Exists, nil
	}
	value, exists, err = b.Get(key)
	if err != nil {
		return nil, false, err
	}
	if isCurrent(key) && !isPage(key) {
		c.cold.Store(coldEntries)
	}
	c.put(key, value, exists)
	return value, exists, nil
}

// wrote records a write of the batch.
func (c *recordCache) wrote(key, value []byte, exists bool) {
	c.put(key, value, exists)
	if c.shared.AfterWrite != nil && isCurrent(key) {
		c.shared.AfterWrite()
	}
}

// put caches the value of a key. It ignores the kinds of keys that are not cached.
func (c *recordCache) put(key, value []byte, exists bool) {
	switch {
	case isCurrent(key):
		c.viewFor(key).Put(key, cached{Value: value, Exists: exists})
	case isFirstChunk(key):
		c.putChunk(key, value, exists)
	}
}

// deleted records a deletion of a key that is unlikely to be read again.
func (c *recordCache) deleted(key []byte) { c.viewFor(key).Forget(key) }
