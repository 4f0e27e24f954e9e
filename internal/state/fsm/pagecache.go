package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"kahuna/internal/storage"
)

// pageCache holds the pages of collections for the replicas of a node. Unlike the record cache it
// returns values without copying them, because one operation reads several large pages.
//
// Pages that are put move to the young map. When that map is full, it replaces the old one. Each
// replica sees only the pages that it has put under its owner number.
type pageCache struct {
	capacity int

	mu         sync.RWMutex
	young, old map[string]*cached
	bytes      int // size of young
}

func newPageCache(capacity int) *pageCache {
	return &pageCache{capacity: capacity, young: map[string]*cached{}}
}

// ownedKeyBytes is the length up to which a key with its owner is built without an allocation.
const ownedKeyBytes = 128

func (p *pageCache) get(owner uint32, key []byte) (cached, bool) {
	var room [ownedKeyBytes]byte
	key = append(binary.BigEndian.AppendUint32(room[:0], owner), key...)
	p.mu.RLock()
	defer p.mu.RUnlock()
	if r := p.young[string(key)]; r != nil {
		return *r, true
	}
	if r := p.old[string(key)]; r != nil {
		return *r, true
	}
	return cached{}, false
}

func (p *pageCache) put(owner uint32, key []byte, r cached) {
	var room [ownedKeyBytes]byte
	key = append(binary.BigEndian.AppendUint32(room[:0], owner), key...)
	p.mu.Lock()
	defer p.mu.Unlock()
	if was := p.young[string(key)]; was != nil {
		p.bytes -= pageCost(key, *was)
		*was = r
	} else {
		p.young[string(key)] = new(r)
	}
	if p.bytes += pageCost(key, r); p.bytes > p.capacity/2 {
		p.old, p.young, p.bytes = p.young, make(map[string]*cached, len(p.young)), 0
	}
}

// pageCost estimates the memory that a cached page takes.
func pageCost(key []byte, r cached) int { return len(key) + len(r.Value) + 64 }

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
	return bytes.CutPrefix(r.Value, suffix)
}

// readChunk returns a chunk of a page from the cache or else from the batch, and caches it.
func (c *recordCache) readChunk(b *storage.Batch, key []byte) (value []byte, exists bool, err error) {
	page, suffix := cutChunkSuffix(key)
	if r, _ := c.peek(page); bytes.HasPrefix(r.Value, suffix) {
		c.wrote(page, r.Value, true) // moves it to the young map
		return r.Value[len(suffix):], true, nil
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
