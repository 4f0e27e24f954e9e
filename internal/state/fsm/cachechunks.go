package fsm

import (
	"bytes"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Most pages, and values of a few KiB, are too long for their record and are stored as one chunk. The cache
// keeps one chunk for each name, so a new version replaces the old one. The entry's key is the chunk's key
// without the timestamp and the chunk number, and these precede its value.
//
// A version's chunk is written before its record and never changes afterwards. A reader may therefore use
// a cached chunk wherever it has found the record.
const (
	chunkSuffixBytes = 8 + 2
	// cachedChunkBytesMax admits a value of 7 KiB after the byte of its format.
	cachedChunkBytesMax = 1 + 7<<10
)

// isFirstChunk reports whether a key is that of chunk 0. A value with more chunks is too long for the cache.
func isFirstChunk(key []byte) bool {
	return key[0] == byte(storage.KindChunk) && bytes.HasSuffix(key, []byte{0, 0})
}

func cutChunkSuffix(key []byte) (name, suffix []byte) {
	n := len(key) - chunkSuffixBytes
	return key[:n], key[n:]
}

// chunkEntry returns the form in which a chunk is cached.
func chunkEntry(key, chunk []byte) (name []byte, r cached) {
	name, suffix := cutChunkSuffix(key)
	return name, cached{Value: slices.Concat(suffix, chunk), Exists: true}
}

// putChunk records a chunk that the batch has read, written or deleted.
func (c *recordCache) putChunk(key, chunk []byte, exists bool) {
	if exists && len(chunk) <= cachedChunkBytesMax {
		c.pages.Put(chunkEntry(key, chunk))
		return
	}
	name, suffix := cutChunkSuffix(key)
	same, _ := c.pages.Matches(name, func(entry []byte) bool { return bytes.HasPrefix(entry, suffix) })
	if exists || same { // The deletion of an old version leaves a newer one cached.
		c.pages.Forget(name)
	}
}

// useChunk returns what extract makes of a chunk, or nil if that is not cached; see recordcache.View.Use.
func (c *recordCache) useChunk(key []byte, extract func(chunk []byte) []byte) []byte {
	name, suffix := cutChunkSuffix(key)
	return c.pages.Use(name, func(entry []byte) []byte {
		chunk, same := bytes.CutPrefix(entry, suffix)
		if !same {
			return nil
		}
		return extract(chunk)
	})
}

// recordAt returns the current record of a key with its whole value, if both are cached and are the version
// visible at a timestamp. Otherwise it returns nil. A record without its chunk would be of no use, because
// the caller's snapshot may predate that chunk.
func (c *recordCache) recordAt(key []byte, at op.Timestamp) []byte {
	r, _ := c.peek(key)
	if !r.Exists {
		return nil
	}
	chunksAt, ok := mvcc.AnswersRead(r.Value, at)
	if !ok {
		return nil
	}
	if chunksAt == 0 {
		return r.Value
	}
	n, err := storage.ParseCurrent(key)
	if err != nil {
		return nil
	}
	var buf [128]byte
	return c.useChunk(storage.AppendChunk(buf[:0], n, chunksAt, 0), func(chunk []byte) []byte { return mvcc.Inline(r.Value, chunk) })
}
