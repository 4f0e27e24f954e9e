package collection

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// insertRandom adds an element at an end of a collection, or between others. Some are long.
func insertRandom(c *base, r *rand.Rand, serial int) {
	place, size := r.IntN(3), r.IntN(120)
	if r.IntN(10) == 0 {
		size = []int{keyBytesMax, valueBytesMax, valueBytesMax + 1, 2 * chunkedBytes}[r.IntN(4)]
	}
	order := 1e6 + []int{-serial, serial, r.IntN(serial + 1)}[place]
	switch c.kind {
	case op.TypeList:
		(&List{c}).Insert([]int{0, c.Len(), r.IntN(c.Len() + 1)}[place], long(size))
	case op.TypeSortedSet:
		(&SortedSet{c}).Set(append(element(serial), long(size)...), float64(order))
	case op.TypeStream:
		(&Stream{c}).Entries().Put(append(long(150), element(order)...), 0, long(size))
	}
}

func removeRanks(c *base, from, to int) {
	switch c.kind {
	case op.TypeList:
		(&List{c}).RemoveRange(from, to)
	case op.TypeSortedSet:
		(&SortedSet{c}).RemoveRange(from, to)
	case op.TypeStream:
		(&Stream{c}).Entries().RemoveRange(from, to)
	}
}

// checksumView sums all values that are written.
type checksumView struct {
	*memView
	sum uint32
}

func (v *checksumView) Put(n op.Name, r mvcc.Record) (mvcc.Record, error) {
	v.sum = crc32.Update(v.sum, crc32.IEEETable, slices.Concat(n.Sub, r.Value))
	return v.memView.Put(n, r)
}

// Replicas of different releases must write the same pages and count the same work while a tree grows
// and shrinks. Once a cluster version is released, its figures must not change.
func TestWritesAndWorkArePinned(t *testing.T) {
	const steps = 1200
	for _, c := range []struct {
		rules op.ClusterVersion
		kind  op.Type
		want  string
	}{
		{op.V2, op.TypeList, "2590 writes, checksum af6cc954"},
		{op.V2, op.TypeSortedSet, "4997 writes, checksum befa9088"},
		{op.V3, op.TypeList, "3170 writes, checksum 6a15e39b, work 55347"},
		{op.V3, op.TypeSortedSet, "6953 writes, checksum a255848f, work 147756"},
		{op.V3, op.TypeStream, "5495 writes, checksum b615c39e, work 123138"},
	} {
		v, r, spent := &checksumView{memView: newView()}, rand.New(rand.NewPCG(1, 2)), 0
		v.rules = c.rules
		for i := range steps {
			var budget Budget
			v.next()
			_, err := use(&Budgeted{v, &budget}, key, c.kind, func(c *base) op.Result {
				if i < steps*3/4 || i%10 == 0 {
					insertRandom(c, r, i)
					return op.Result{}
				}
				n := min(1+r.IntN(5), c.Len())
				from := []int{0, c.Len() - n, r.IntN(c.Len() - n + 1)}[min(r.IntN(6), 2)]
				removeRanks(c, from, from+n)
				return op.Result{}
			})
			if err != nil {
				t.Fatal(err)
			}
			spent += budget.spent
		}
		got := fmt.Sprintf("%d writes, checksum %08x", v.work.writes, v.sum)
		if c.rules >= op.V3 {
			got += fmt.Sprint(", work ", spent)
		}
		if got != c.want {
			t.Errorf("version %s, type %d: got %q, want %q", c.rules, c.kind, got, c.want)
		}
	}
}

// A removal starts a new generation if it is large, and less than half as many elements remain.
func TestWhenARemovalRebuilds(t *testing.T) {
	for _, kind := range []op.Type{op.TypeList, op.TypeSortedSet, op.TypeStream} {
		for _, want := range []struct {
			removed, left int
			rebuilt       bool
		}{{rebuildMin, rebuildMin/2 - 1, true}, {rebuildMin, rebuildMin / 2, false}, {rebuildMin - 1, 10, false}} {
			c := open(newView(), key, kind, nil)
			for i := range want.removed + want.left {
				add(c, i, i)
			}
			before := c.pages.generation
			removeRanks(c, 5, 5+want.removed)
			if c.Len() != want.left || (c.pages.generation != before) != want.rebuilt {
				t.Errorf("type %d, %+v: %d elements in generation %d after %d", kind, want, c.Len(), c.pages.generation, before)
			}
		}
	}
}
