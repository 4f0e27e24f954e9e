package collection

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

func listOf(t testing.TB, n int) *memView {
	v := newView()
	do(t, v, UseList, func(l *List) {
		for i := range n {
			l.Insert(i, element(i))
		}
	})
	return v
}

func TestSmallCollectionIsOneRecord(t *testing.T) {
	if v := listOf(t, 50); len(v.rows) != 1 {
		t.Errorf("a list of 50 elements has %d records, want 1", len(v.rows))
	}
}

func TestFailedOperationWritesNothing(t *testing.T) {
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		prepare func(*memView)
		fn      func(*List) op.Result
		status  op.Status
		err     error
	}{
		"status":     {fn: func(l *List) op.Result { l.Keep(1, 2); return op.Result{Status: op.NotInteger} }, status: op.NotInteger},
		"read error": {prepare: func(v *memView) { v.fail = broken }, fn: func(l *List) op.Result { l.Keep(1, 2); return op.Result{} }, err: broken},
		"full": {status: op.CollectionFull, fn: func(l *List) op.Result {
			for e := long(4 << 20); l.Bytes() <= BytesMax; {
				l.Insert(0, e)
			}
			return op.Result{}
		}},
		"wrong type": {prepare: func(v *memView) { v.rows[""] = mvcc.Record{Type: op.TypeSet} }, status: op.WrongType},
	} {
		v := listOf(t, 1000)
		if v.work = (work{}); c.prepare != nil {
			c.prepare(v)
		}
		res, err := UseList(v.next(), key, c.fn)
		if res.Status != c.status || !errors.Is(err, c.err) || v.work.writes > 0 {
			t.Errorf("%s: status %d, error %v, %d writes; want status %d, error %v, no write", name, res.Status, err, v.work.writes, c.status, c.err)
		}
	}
}

func TestLimitOfVersion1(t *testing.T) {
	v := newView()
	v.rules = op.V1
	push := func(l *List) op.Result { l.Insert(0, long(3<<20)); return op.Result{} }
	for _, want := range []op.Status{op.OK, op.TooLarge} {
		if res, err := UseList(v.next(), key, push); err != nil || res.Status != want {
			t.Fatalf("status %d, error %v; want status %d", res.Status, err, want)
		}
	}
}

func TestReadsInTheStateMachineAreBounded(t *testing.T) {
	v := newView()
	do(t, v, UseList, func(l *List) {
		for e := long(1 << 20); l.Bytes() <= localReadBytesMax+len(e); {
			l.Insert(0, e)
		}
	})
	_, err := UseList(v.next(), key, func(l *List) op.Result {
		return op.Result{Int: int64(len(slices.Collect(l.Range(0, l.Len(), false))))}
	})
	if !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("the error is %v, want %v", err, mvcc.ErrNoRoom)
	}
	if flat, err := Flatten(v, key, op.TypeList, v.head().Value); flat != nil || err != nil {
		t.Errorf("Flatten returned %d bytes and error %v, want nothing", len(flat), err)
	}
}

func TestLongElementsAreNotRewritten(t *testing.T) {
	v := newView()
	do(t, v, UseHash, func(h *Hash) { h.Set([]byte("a"), long(1<<20)); h.Set(long(1<<20), nil) })
	v.work = work{}
	do(t, v, UseHash, func(h *Hash) { h.Set([]byte("b"), []byte("1")) })
	if v.work.reads != 1 || v.work.writtenBytes > 200 {
		t.Errorf("setting a short field did %+v, want one read and one short write", v.work)
	}
}

// Removing most elements copies the rest to a new generation and leaves the old pages to Sweep.
func TestLargeRemovalsWriteLittle(t *testing.T) {
	const n = 20_000
	list, scores := listOf(t, n), newView()
	do(t, scores, UseSortedSet, func(z *SortedSet) {
		for i := range n {
			z.Set(element(i), float64(i))
		}
	})
	list.work, scores.work = work{}, work{}
	do(t, list, UseList, func(l *List) { l.Keep(n-200, n) })
	do(t, scores, UseSortedSet, func(z *SortedSet) { z.RemoveRange(100, n-100) })
	for _, v := range []*memView{list, scores} {
		if v.work.writes > 20 || v.work.reads > 35 || v.unreachable() == 0 {
			t.Errorf("the removal did %+v and abandoned %d pages", v.work, v.unreachable())
		}
		if v.sweep(t); v.unreachable() > 0 {
			t.Errorf("%d abandoned pages remain after Sweep", v.unreachable())
		}
	}
	do(t, list, UseList, func(l *List) {
		if l.Len() != 200 || !bytes.Equal(l.At(0), element(n-200)) {
			t.Errorf("the list has %d elements from %s", l.Len(), l.At(0))
		}
	})
	do(t, scores, UseSortedSet, func(z *SortedSet) {
		if member, score := z.At(100); z.Len() != 200 || !bytes.Equal(member, element(n-100)) || score != n-100 {
			t.Errorf("the sorted set has %d members, and %s with score %v at rank 100", z.Len(), member, score)
		}
	})
}

// Copying long elements would cost more than deleting the pages of the others.
func TestLongElementsAreNotRebuilt(t *testing.T) {
	v := newView()
	do(t, v, UseList, func(l *List) {
		for e := long(5000); l.Len() < 2000; {
			l.Insert(0, e)
		}
	})
	v.work = work{}
	do(t, v, UseList, func(l *List) { l.Keep(0, 500) })
	if v.work.reads > 50 || v.work.writtenBytes > 5000 || v.unreachable() > 0 {
		t.Errorf("the removal did %+v and abandoned %d pages", v.work, v.unreachable())
	}
}

func TestRemovalReadsNoLongMemberWithAUniquePrefix(t *testing.T) {
	const members = 600
	member := func(i int) []byte { return append(element(i*7%members), long(1000)...) }
	v := newView()
	do(t, v, UseSortedSet, func(z *SortedSet) {
		for i := range members {
			z.Set(member(i), float64(i))
		}
		z.Set(append(member(1), "twin"...), members)
	})
	v.work = work{}
	do(t, v, UseSortedSet, func(z *SortedSet) { z.RemoveRange(0, members/2) })
	if v.work.reads > members/2 || v.unreachable() > 0 {
		t.Errorf("the removal did %+v and abandoned %d pages", v.work, v.unreachable())
	}
	do(t, v, UseSortedSet, func(z *SortedSet) {
		for i := range members {
			if _, found := z.Score(member(i)); found != (i >= members/2) {
				t.Errorf("member %d: found is %t", i, found)
			}
		}
		if _, found := z.Score(append(member(1), "twin"...)); !found {
			t.Error("the member with the same prefix is gone")
		}
	})
}

// A corrupt record gives an error or some value, but never a panic or an endless loop.
func FuzzCorruptRecord(f *testing.F) {
	m := newRun(f, op.TypeSortedSet, 5, 40)
	for m.growing = true; len(m.model) < 200; {
		m.step()
	}
	subs := slices.Sorted(maps.Keys(m.v.rows))
	for i := range 300 {
		f.Add(uint16(i%7*i), uint16(i*i), byte(i))
	}
	f.Add(uint16(0), uint16(22), byte(51)) // two items with different counts refer to one page
	f.Fuzz(func(t *testing.T, row, offset uint16, to byte) {
		v := newView()
		v.rows = maps.Clone(m.v.rows)
		sub := subs[int(row)%len(subs)]
		rec := v.rows[sub]
		rec.Value = bytes.Clone(rec.Value)
		rec.Value[int(offset)%len(rec.Value)] = to
		v.rows[sub] = rec
		_, err := Flatten(v, key, m.kind, v.head().Value)
		_, again := UseSortedSet(v.next(), key, func(z *SortedSet) op.Result {
			z.Set(fmt.Append(nil, offset), 1)
			z.RemoveRange(0, z.Len()/2)
			return op.Result{Status: op.NotFound}
		})
		for _, err := range []error{err, again} {
			if err != nil && !errors.Is(err, ErrDamaged) {
				t.Errorf("the error is %v, want %v", err, ErrDamaged)
			}
		}
	})
}

func (l *List) At(i int) []byte { return slices.Collect(l.Range(i, i+1, false))[0] }

func (z *SortedSet) At(rank int) (member []byte, score float64) {
	for member, score = range z.Range(rank, rank+1, false) {
	}
	return member, score
}

func (h *Hash) At(rank int) (field, value []byte) {
	for field, value = range h.Range(rank, rank+1, true) {
	}
	return field, value
}

// A string may begin with any byte, including the formats of collections.
func TestStringIsNeitherDumpNorHead(t *testing.T) {
	for _, value := range [][]byte{{formatDump}, {formatHead}} {
		v := newView()
		_, err := Restore(v, &op.PutRaw{Key: key, Type: op.TypeString, Value: value}, putRaw)
		if err != nil || !bytes.Equal(v.head().Value, value) {
			t.Errorf("%x was restored as %x: %v", value, v.head().Value, err)
		}
		if prefix, err := LivePrefix(v, key); err != nil || prefix != nil {
			t.Errorf("%x has the pages %x: %v", value, prefix, err)
		}
	}
}

func TestClearDeletesTheKey(t *testing.T) {
	v := listOf(t, 3)
	do(t, v, UseList, (*List).Clear)
	if len(v.rows) > 0 {
		t.Errorf("%d records are left", len(v.rows))
	}
}

func TestSeekMember(t *testing.T) {
	z := SortedSet{openHead(filled(t, op.TypeSortedSet, 3))}
	for i, want := range [][2]int{{0, 1}, {1, 1}, {1, 2}} {
		if got := [2]int{z.SeekMember(element(i), false), z.SeekMember(element(i), true)}; got != want {
			t.Errorf("the ranks before and after member %d are %v, want %v", i, got, want)
		}
	}
}
