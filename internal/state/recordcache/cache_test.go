package recordcache

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

func key(i int) []byte { return fmt.Appendf(nil, "key:%d", i) }

func value(s string) Record { return Record{[]byte(s), true} }

func write(v *View, key []byte, r Record) {
	v.Begin()
	v.Put(key, r)
	v.End()
}

// evictAll writes more to a view than a cache of the given size holds.
func evictAll(v *View, capacity int) {
	for i := range 4 * capacity / 1000 {
		write(v, key(-1-i), Record{make([]byte, 1000), true})
	}
}

func TestCacheIsBoundedAndCurrent(t *testing.T) {
	longtest.SkipIfShort(t)
	const capacity = 256 << 10
	for _, valueBytes := range []int{1, 300, 2 * entryBytesMax} {
		c := New(capacity)
		c.shards[0].first = blocksMax - 3 // Block numbers wrap around during the test.
		views := []*View{c.NewView(), c.NewView()}
		models := []map[int]Record{{}, {}}
		r := rand.New(rand.NewPCG(1, uint64(valueBytes)))
		for step := range 60_000 {
			owner, i := r.IntN(2), r.IntN(1+r.IntN(8*capacity/(valueBytes+64)))
			v, model := views[owner], models[owner]
			want, known := model[i]
			if got, ok := v.Get(key(i)); ok && (!known || got.Exists != want.Exists || !bytes.Equal(got.Value, want.Value)) {
				t.Fatalf("step %d: key %d is %v, want %v (written: %v)", step, i, got, want, known)
			}
			v.Begin()
			switch action := r.IntN(10_000); {
			case action == 0:
				v.Clear()
				clear(model)
			case action < 500:
				v.Forget(key(i))
				delete(model, i)
			case action < 1000:
				model[i] = Record{}
				v.Put(key(i), Record{})
			case action < 6000:
				model[i] = Record{bytes.Repeat([]byte{byte(step)}, r.IntN(valueBytes+1)), true}
				v.Put(key(i), model[i])
			}
			v.End()
			if size := c.Stats().Bytes; size > capacity {
				t.Fatalf("step %d: the cache takes %d bytes, limit %d", step, size, capacity)
			}
		}
		if s := c.Stats(); s.Hits < 1000 || c.shards[0].first < blocksMax {
			t.Errorf("values up to %d bytes: %+v after recycling up to block %d", valueBytes, s, c.shards[0].first)
		}
	}
}

func TestMemoryFollowsTheLiveRecords(t *testing.T) {
	c := New(1 << 20)
	v := c.NewView()
	write(v, key(0), value("cold"))
	for i := range 50_000 {
		write(v, key(1+i%7), Record{make([]byte, i%2*900), true})
	}
	if s := c.Stats(); s.Bytes > 4*blockBytes || s.Records != 8 {
		t.Errorf("after rewriting seven keys with changing sizes: %+v", s)
	}
}

func TestRecordsInUseSurviveAScan(t *testing.T) {
	v := New(256 << 10).NewView()
	write(v, key(0), value("hot"))
	write(v, key(-1), value("also hot"))
	write(v, key(1), value("cold"))
	for i := range 5000 {
		write(v, key(2+i), Record{make([]byte, 200), true})
		if _, ok := v.Get(key(0)); !ok || v.Use(key(-1), bytes.Clone) == nil {
			t.Fatalf("a record in use was evicted after %d writes", i)
		}
	}
	if v.Has(key(1)) {
		t.Error("the unused record was not evicted")
	}
}

func TestGetReturnsACopy(t *testing.T) {
	v := New(0).NewView()
	write(v, key(0), value("old"))
	got, _ := v.Get(key(0))
	if write(v, key(0), value("new")); string(got.Value) != "old" {
		t.Errorf("a write changed an earlier result to %q", got.Value)
	}
}

func TestFillRejectsStaleRecords(t *testing.T) {
	const capacity = 64 << 10
	k := key(0)
	for name, run := range map[string]func(v, other *View) Ticket{
		"written after the ticket": func(v, _ *View) Ticket {
			defer write(v, k, value("new"))
			return v.Ticket()
		},
		"written and evicted": func(v, other *View) Ticket {
			ticket := v.Ticket()
			write(v, k, value("new"))
			evictAll(other, capacity)
			return ticket
		},
		"evicted before its batch commits": func(v, other *View) Ticket {
			v.Begin()
			v.Put(k, value("new"))
			evictAll(other, capacity)
			return v.Ticket()
		},
		"deleted": func(v, _ *View) Ticket {
			v.Begin()
			v.Forget(k)
			return v.Ticket()
		},
		"replaced by a record that is too large": func(v, _ *View) Ticket {
			defer write(v, k, Record{make([]byte, entryBytesMax), true})
			return v.Ticket()
		},
		"cleared after the ticket": func(v, _ *View) Ticket {
			defer v.Clear()
			return v.Ticket()
		},
		"cleared before its batch commits": func(v, _ *View) Ticket {
			v.Begin()
			v.Put(k, value("new"))
			v.Clear()
			return v.Ticket()
		},
	} {
		c := New(capacity)
		v := c.NewView()
		run(v, c.NewView()).Fill(k, value("stale"))
		if got, _ := v.Get(k); string(got.Value) == "stale" {
			t.Errorf("%s: the stale record was cached", name)
		}
	}
}

func TestFillWorksDuringOtherWrites(t *testing.T) {
	const capacity = 64 << 10
	v := New(capacity).NewView()
	evictAll(v, capacity)
	v.Begin()
	v.Put(key(1), value("other"))
	v.Ticket().Fill(key(0), value("stored"))
	if got, _ := v.Get(key(0)); string(got.Value) != "stored" {
		t.Errorf("the record is %q", got.Value)
	}
}

// Readers fill a small cache from a store while batches change it. Each batch increments counters
// that it reads through the cache, so one stale record loses an increment.
func TestConcurrentFills(t *testing.T) {
	longtest.SkipIfShort(t)
	const keys, batches, perBatch = 200, 1500, 40
	var store [keys]atomic.Uint64
	record := func(n uint64) Record {
		return Record{binary.BigEndian.AppendUint64(make([]byte, 3000), n), true}
	}
	v := New(0).NewView()
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	for range 2 {
		readers.Go(func() {
			for !done.Load() {
				i, ticket := rand.IntN(keys), v.Ticket()
				ticket.Fill(key(i), record(store[i].Load()))
			}
		})
	}
	for range batches {
		v.Begin()
		written := map[int]uint64{}
		for range perBatch {
			i := rand.IntN(keys)
			want := max(written[i], store[i].Load())
			if r, ok := v.Get(key(i)); ok && binary.BigEndian.Uint64(r.Value[3000:]) != want {
				t.Fatalf("key %d is %d in the cache, want %d", i, binary.BigEndian.Uint64(r.Value[3000:]), want)
			}
			written[i] = want + 1
			v.Put(key(i), record(want+1))
		}
		for i, n := range written {
			store[i].Store(n)
		}
		v.End()
	}
}

// A fill that replaces an entry must keep its stamp, which rejects older tickets.
func TestFillKeepsTheStampOfAReplacedEntry(t *testing.T) {
	v := New(0).NewView()
	stale := v.Ticket()
	write(v, key(0), value("written"))
	v.Ticket().Fill(key(0), value("filled"))
	stale.Fill(key(0), value("stale"))
	if got, _ := v.Get(key(0)); string(got.Value) != "filled" {
		t.Errorf("the record is %q, want filled", got.Value)
	}
}
