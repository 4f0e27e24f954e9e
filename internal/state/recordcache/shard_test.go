package recordcache

import (
	"bytes"
	"testing"
)

// sized returns a record whose entry under key(i) has exactly size bytes.
func sized(i, size int) Record { return Record{make([]byte, size-headerBytes-len(key(i))), true} }

func TestOnlyGetCountsAsAUse(t *testing.T) {
	c := New(0)
	v := c.NewView()
	write(v, key(0), value("yes"))
	write(v, key(1), value("no"))
	write(v, key(2), Record{})
	isYes := func(value []byte) bool { return !bytes.Equal(value, []byte("no")) }
	for i, want := range []struct{ exists, matches, cached bool }{{true, true, true}, {true, false, true}, {false, false, true}, {}} {
		r, peeked := v.Peek(key(i))
		matches, ok := v.Matches(key(i), isYes)
		if r.Exists != want.exists || peeked != want.cached || matches != want.matches || ok != want.cached {
			t.Errorf("key %d: Peek returned %v, %v, and Matches %v, %v; want %+v", i, r, peeked, matches, ok, want)
		}
	}
	for i := range 5 {
		v.Get(key(i))
	}
	want := Stats{Bytes: blockBytes + slotsMin*slotBytes, Records: 3, Hits: 3, Misses: 2, Full: true}
	if got := c.Stats(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestShardsShareTheCapacity(t *testing.T) {
	c := New(4 * shardBytesMin)
	if len(c.shards) != 4 || c.shards[3].capacity != shardBytesMin {
		t.Errorf("%d shards of %d bytes", len(c.shards), c.shards[0].capacity)
	}
}

func TestEqualHashesAreToldApart(t *testing.T) {
	s := &New(0).shards[0]
	names := []name{{7, 1, key(0)}, {7, 2, key(0)}, {7, 1, key(1)}}
	for i, n := range names {
		s.put(n, Record{[]byte{byte(i)}, true}, 1)
	}
	for i, n := range names {
		if r, ok := s.get(n); !ok || r.Value[0] != byte(i) {
			t.Errorf("%+v has the record %v, %v", n, r, ok)
		}
	}
}

// A record keeps the entry of its predecessor if it fills more than half of it.
func TestEntryIsReused(t *testing.T) {
	const old = 8 * alignBytes
	for size, used := range map[int]int{
		old: old, old/2 + 1: old, old / 2: old + old/2, old + 1: 2*old + alignBytes,
		entryBytesMax: old + entryBytesMax, entryBytesMax + 1: old,
	} {
		c := New(0)
		v := c.NewView()
		write(v, key(0), sized(0, old))
		write(v, key(0), sized(0, size))
		if got := len(c.shards[0].blocks[0]); got != used || v.Has(key(0)) != (size <= entryBytesMax) {
			t.Errorf("after an entry of %d bytes, the block has %d, want %d; cached: %v", size, got, used, v.Has(key(0)))
		}
	}
}

func TestCapacityIsUsedUp(t *testing.T) {
	const capacity, entries = 3*blockBytes + slotsMin*slotBytes, 3 * blockBytes / entryBytesMax
	c := New(capacity)
	v := c.NewView()
	for i := range entries {
		write(v, key(i), sized(i, entryBytesMax))
		v.Get(key(i))
	}
	if s := c.Stats(); s.Bytes != capacity || s.Records != entries {
		t.Errorf("got %+v, want %d records in %d bytes", s, entries, capacity)
	}
	// Each entry is spared once, so the first block is emptied in the second round.
	write(v, key(entries), sized(entries, entryBytesMax))
	if v.Has(key(0)) || !v.Has(key(entries-1)) {
		t.Errorf("the oldest record is cached: %v; the newest: %v", v.Has(key(0)), v.Has(key(entries-1)))
	}
}

func TestGrowingIndexTakesABlock(t *testing.T) {
	const capacity = 3*blockBytes + slotsMin*slotBytes
	c := New(capacity)
	v := c.NewView()
	for i := range slotsMin {
		write(v, key(i), sized(i, blockBytes/16))
	}
	if s := c.Stats(); s.Bytes != 2*blockBytes+2*slotsMin*slotBytes {
		t.Errorf("with a capacity of %d bytes: %+v", capacity, s)
	}
}

func TestCacheIsFullBeforeItEvicts(t *testing.T) {
	c := New(8 * blockBytes)
	v, written := c.NewView(), 0
	for ; !c.Stats().Full; written++ {
		write(v, key(written), value("a value"))
	}
	if s := c.Stats(); s.Records != int64(written) || s.Bytes < 7*blockBytes {
		t.Errorf("after %d records, the cache is full with %+v", written, s)
	}
}
