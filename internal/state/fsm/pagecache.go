package fsm

import (
	"bytes"
	"slices"

	"kahuna/internal/storage"
)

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
	if value, ok := c.peekChunk(key); ok {
		return value, true, nil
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
		c.deleted(page)
	}
}
