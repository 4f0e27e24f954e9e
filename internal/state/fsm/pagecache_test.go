package fsm

import (
	"encoding/binary"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

func TestPageCacheIsSharedButKeepsOwnersApart(t *testing.T) {
	const pageBytes, capacity = 2000, 8 * cacheBytes
	pages := NewPageCache(capacity)
	a, b := &Machine{cache: newRecordCache()}, &Machine{cache: newRecordCache()}
	a.UsePageCache(pages)
	b.UsePageCache(pages)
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
	for i := range 3 * cacheBytes / pageBytes {
		a.cache.wrote(page(i), value, true)
	}
	expect("a page beyond the partition's capacity", a, page(0), true)
	expect("a key after many pages", a, head, true)
	expect("another partition's page", b, page(0), false)

	b.cache.wrote(page(0), value, true)
	a.cache.clear()
	expect("a page after clear", a, page(0), false)
	expect("a page after another partition's clear", b, page(0), true)

	for i := range capacity / pageBytes {
		a.cache.wrote(page(i), value, true)
	}
	expect("an old page in a full cache", b, page(0), false)
}
