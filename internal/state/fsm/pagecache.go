package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/storage"
)

// PageCache holds the pages of collections for the record caches of a node. A collection lies in one
// partition, so an equal share of the memory for each partition would be too small for a large one.
//
// Each record cache sees only the pages that it has put under its owner number. It takes a new
// number to drop them.
type PageCache struct {
	capacity int
	owners   atomic.Uint64

	mu    sync.RWMutex // taken after recordCache.mu
	pages agingMap
}

// NewPageCache returns a cache of about the given size in bytes.
func NewPageCache(capacity int) *PageCache {
	return &PageCache{capacity: capacity, pages: agingMap{young: map[string]*cached{}}}
}

// UsePageCache makes the machine keep pages in p, unless p is nil. It must be called before the
// machine is used.
func (m *Machine) UsePageCache(p *PageCache) {
	m.cache.pages = p
	m.cache.clear()
}

func (p *PageCache) newOwner() uint64 { return p.owners.Add(1) }

// ownedKeyBytes is the length up to which a key with its owner is built without an allocation.
const ownedKeyBytes = 128

func (p *PageCache) get(owner uint64, key []byte) (cached, bool) {
	var room [ownedKeyBytes]byte
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.pages.get(append(binary.AppendUvarint(room[:0], owner), key...))
}

func (p *PageCache) put(owner uint64, key []byte, r cached) {
	var room [ownedKeyBytes]byte
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pages.put(append(binary.AppendUvarint(room[:0], owner), key...), r, func() int { return p.capacity })
}

// Most pages are too long for their record and are stored as one chunk. The cache keeps one chunk
// for each page, so a new version replaces the old one. The entry's key is the chunk's key without
// the timestamp and the chunk number, and these precede its value.
const (
	chunkSuffixBytes = 8 + 2
	// cachedChunkBytesMax admits the nodes of a tree, but not long elements.
	cachedChunkBytesMax = 4 << 10
)

func isPageChunk(key []byte) bool { return key[0] == byte(storage.KindChunk) && isPage(key) }

func cutChunkSuffix(key []byte) (page, suffix []byte) {
	n := len(key) - chunkSuffixBytes
	return key[:n], key[n:]
}

// peekChunk looks up a chunk of a page. Any goroutine may call it.
func (c *recordCache) peekChunk(key []byte) (value []byte, ok bool) {
	page, suffix := cutChunkSuffix(key)
	r, _ := c.peek(page)
	return bytes.CutPrefix(r.value, suffix)
}

// readChunk returns a chunk of a page from the cache or else from the batch, and caches it.
func (c *recordCache) readChunk(b *storage.Batch, key []byte) (value []byte, exists bool, err error) {
	page, suffix := cutChunkSuffix(key)
	if r, _ := c.peek(page); bytes.HasPrefix(r.value, suffix) {
		c.wrote(page, r.value, true) // moves it to the young map
		return r.value[len(suffix):], true, nil
	}
	if value, exists, err = b.Get(key); exists && err == nil {
		c.wroteChunk(key, value, true)
	}
	return value, exists, err
}

// wroteChunk records a write of the batch to a chunk of a page.
func (c *recordCache) wroteChunk(key, value []byte, exists bool) {
	page, suffix := cutChunkSuffix(key)
	if exists && len(value) <= cachedChunkBytesMax {
		c.wrote(page, slices.Concat(suffix, value), true)
	} else if _, known := c.peekChunk(key); known {
		c.wrote(page, nil, false)
	}
}
