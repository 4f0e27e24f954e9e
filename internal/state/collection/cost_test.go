package collection

import (
	"crypto/sha256"
	"fmt"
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
	case op.TypeStream:
		(&Stream{c}).Entries().Put(element(i), 0, nil)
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
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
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
	const size, round = 500, 2000
	rounds := scaled(6, 2)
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

// queueBytes returns the bytes that one job writes when it passes through a queue with a backlog.
// Every version that it writes ends up in the history.
func queueBytes(t *testing.T, kind op.Type, backlog int, push func(c *base, i int), pop func(*base)) int {
	const jobs = 2000
	v := newView()
	change(t, v, kind, func(c *base) {
		for i := range backlog {
			push(c, i)
		}
	})
	v.work = work{}
	for i := backlog; i < backlog+jobs; i++ {
		change(t, v, kind, func(c *base) { push(c, i) })
		change(t, v, kind, pop)
	}
	return (v.work.writtenBytes + recordBytes*v.work.writes) / jobs
}

// The figures for long queues in docs/operations/sizing.md come from this test.
func TestBytesPerJob(t *testing.T) {
	job := long(200)
	rpush := func(c *base, _ int) { (&List{c}).Insert(c.Len(), job) }
	lpush := func(c *base, _ int) { (&List{c}).Insert(0, job) }
	lpop := func(c *base) { (&List{c}).RemoveRange(0, 1) }
	rpop := func(c *base) { (&List{c}).RemoveRange(c.Len()-1, c.Len()) }
	zadd := func(c *base, i int) {
		(&SortedSet{c}).Set(fmt.Appendf(nil, "%x", sha256.Sum256(element(i)))[:36], 1.7e12+float64(i))
	}
	zaddInOrder := func(c *base, i int) { (&SortedSet{c}).Set(fmt.Appendf(nil, "%036d", i), float64(i)) }
	zpop := func(c *base) { (&SortedSet{c}).RemoveRange(0, 1) }
	for _, c := range []struct {
		name    string
		kind    op.Type
		push    func(*base, int)
		pop     func(*base)
		backlog int
		want    int
	}{
		{"RPUSH, LPOP", op.TypeList, rpush, lpop, 10, 943},
		{"RPUSH, LPOP", op.TypeList, rpush, lpop, 1000, 1264},
		{"RPUSH, LPOP", op.TypeList, rpush, lpop, 100_000, 1780},
		{"LPUSH, RPOP", op.TypeList, lpush, rpop, 100_000, 1771},
		{"ZADD, ZPOPMIN", op.TypeSortedSet, zadd, zpop, 100, 2032},
		{"ZADD, ZPOPMIN", op.TypeSortedSet, zadd, zpop, 100_000, 4467},
		{"ZADD in order, ZPOPMIN", op.TypeSortedSet, zaddInOrder, zpop, 100, 1964},
		{"ZADD in order, ZPOPMIN", op.TypeSortedSet, zaddInOrder, zpop, 100_000, 3231},
	} {
		if (testing.Short() || longtest.Quick()) && c.backlog > 1000 {
			continue
		}
		if got := queueBytes(t, c.kind, c.backlog, c.push, c.pop); got != c.want {
			t.Errorf("%s behind %d: %d bytes, want %d", c.name, c.backlog, got, c.want)
		}
	}
}
