package collection

import (
	"math/rand/v2"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// add adds element i with a value or score that depends on n.
func add(c *base, i, n int) {
	switch c.kind {
	case op.TypeHash:
		(&Hash{base: c}).Set(element(i), element(n)[8:])
	case op.TypeList:
		(&List{c}).Insert(c.Len(), element(i))
	case op.TypeSet:
		(&Set{c}).Add(element(i))
	default:
		(&SortedSet{c}).Set(element(i), float64(n))
	}
}

func change(t testing.TB, v *memView, kind op.Type, fn func(*base)) {
	do(t, v, func(v mvcc.View, key []byte, fn func(*base) op.Result) (op.Result, error) {
		return use(v, key, kind, fn)
	}, fn)
}

// filled returns a collection of the even elements below 2n.
func filled(t testing.TB, kind op.Type, n int) *memView {
	v := newView()
	for from := 0; from < n; from += 10_000 {
		change(t, v, kind, func(c *base) {
			for i := from; i < min(n, from+10_000); i++ {
				add(c, 2*i, 2*i)
			}
		})
	}
	return v
}

// recordBytes is about what the store adds to each version.
const recordBytes = 40

// costOfChanges returns the work of adding single elements at random places.
func costOfChanges(t testing.TB, kind op.Type, n int) (reads, bytes float64) {
	const changes = 200
	v, r := filled(t, kind, n), rand.New(rand.NewPCG(1, 1))
	v.work = work{}
	for range changes {
		change(t, v, kind, func(c *base) { add(c, 2*r.IntN(n)+1, r.IntN(2*n)) })
	}
	return float64(v.work.reads) / changes, float64(v.work.writtenBytes+recordBytes*v.work.writes) / changes
}

func TestCostAtAMillion(t *testing.T) {
	longtest.Mark(t)
	for _, kind := range []op.Type{op.TypeList, op.TypeSortedSet} { // hashes and sets use the tree as the latter does
		fewReads, fewBytes := costOfChanges(t, kind, 1000)
		reads, bytes := costOfChanges(t, kind, 1_000_000)
		t.Logf("type %d: %.1f reads and %.0f bytes at a thousand, %.1f and %.0f at a million", kind, fewReads, fewBytes, reads, bytes)
		if reads > 2.5*fewReads || bytes > 2.5*fewBytes {
			t.Errorf("type %d: a change at a million elements costs more than 2.5 times one at a thousand", kind)
		}
	}
}

// A sorted set that serves as a queue does not slow down and leaves no pages behind.
func TestQueueCostIsConstant(t *testing.T) {
	const size, round, rounds = 500, 2000, 6
	v := filled(t, op.TypeSortedSet, size)
	var first work
	for k := range rounds {
		v.work = work{}
		for i := size + k*round; i < size+(k+1)*round; i++ {
			do(t, v, UseSortedSet, func(z *SortedSet) { z.Set(element(2*i), float64(2*i)) })
			do(t, v, UseSortedSet, func(z *SortedSet) { z.RemoveRange(0, 1) })
		}
		if k == 0 {
			first = v.work
		}
	}
	if 10*v.work.reads > 11*first.reads || 10*v.work.writtenBytes > 11*first.writtenBytes || len(v.rows) > size/10 {
		t.Errorf("the first round did %+v, the last %+v, and %d records remain", first, v.work, len(v.rows))
	}
}

func BenchmarkChange(b *testing.B) {
	for name, n := range map[string]int{"thousand": 1000, "million": 1_000_000} {
		v, r := filled(b, op.TypeSortedSet, n), rand.New(rand.NewPCG(1, 1))
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				change(b, v, op.TypeSortedSet, func(c *base) { add(c, 2*r.IntN(n), r.IntN(2*n)) })
			}
		})
	}
}
