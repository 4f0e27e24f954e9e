package fsm

import (
	"encoding/binary"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

func TestPageCacheIsSharedButKeepsOwnersApart(t *testing.T) {
	const pageBytes, capacity = 2000, 8 * defaultCacheBytes
	shared := NewCaches(0, capacity)
	a, b := &Machine{cache: newRecordCache()}, &Machine{cache: newRecordCache()}
	a.UseCaches(shared)
	b.UseCaches(shared)
	value := make([]byte, pageBytes)
	page := func(i int) []byte {
		return storage.AppendCurrent(nil, op.Name{Space: op.SpacePage, Key: []byte("k"), Sub: binary.AppendUvarint(nil, uint64(i))})
	}
	expect := func(what string, m *Machine, key []byte, want bool) {
		t.Helper()
		if _, got := m.cache.peek(key); got != want {
			t.Errorf("%s: cached is %v, want %v", what, got, want)
		}
	}
	head := storage.AppendCurrent(nil, op.Key([]byte("k")))
	a.cache.wrote(head, value, true)
	for i := range 3 * defaultCacheBytes / pageBytes {
		a.cache.wrote(page(i), value, true)
	}
	expect("a page beyond the record cache's capacity", a, page(0), true)
	expect("a key after many pages", a, head, true)
	expect("another partition's page", b, page(0), false)

	b.cache.wrote(page(0), value, true)
	a.cache.clear()
	expect("a page after clear", a, page(0), false)
	expect("a page after another partition's clear", b, page(0), true)

	for i := range 3 * capacity / pageBytes { // A page that was read survives one pass.
		a.cache.wrote(page(i), value, true)
	}
	expect("an old page in a full cache", b, page(0), false)
}

func TestCacheKeepsTheLastChunkOfAPage(t *testing.T) {
	c := newRecordCache()
	chunk := func(ts op.Timestamp) []byte {
		return storage.AppendChunk(nil, op.Name{Space: op.SpacePage, Key: []byte("k"), Sub: []byte("1")}, ts, 0)
	}
	expect := func(ts op.Timestamp, want string) {
		t.Helper()
		if got, _, _ := (cacheReader{c: c}).Get(chunk(ts)); string(got) != want {
			t.Errorf("the chunk of version %d is %.10q, want %q", ts, got, want)
		}
	}
	c.wrote(chunk(1), []byte("first"), true)
	expect(1, "first")
	expect(2, "")
	c.wrote(chunk(2), []byte("second"), true)
	expect(1, "")
	c.wrote(chunk(1), nil, false)
	expect(2, "second")
	c.wrote(chunk(2), nil, false)
	expect(2, "")
	c.wrote(chunk(3), []byte("third"), true)
	c.wrote(chunk(3), make([]byte, cachedChunkBytesMax+1), true)
	expect(3, "")
}
