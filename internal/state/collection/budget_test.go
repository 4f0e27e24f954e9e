package collection

import (
	"errors"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Each kind of large operation is interrupted after a number of pages that does not depend on its size.
func TestBudgetInterruptsLargeOperations(t *testing.T) {
	longtest.SkipIfShort(t)
	const n = 120_000
	list, set, sorted := filled(t, op.TypeList, n), filled(t, op.TypeSet, n), filled(t, op.TypeSortedSet, n)
	for name, c := range map[string]struct {
		v  *memView
		fn func(*base)
	}{
		"search": {list, func(c *base) {
			for range (&List{c}).Range(0, n, false) {
			}
		}},
		"list range": {list, func(c *base) { (&List{c}).RemoveRange(10, n/2) }},
		"rebuild":    {list, func(c *base) { (&List{c}).Keep(0, n/3-1) }},
		"pushes": {list, func(c *base) {
			for i := range n {
				add(c, i, i)
			}
		}},
		"members": {set, func(c *base) {
			for i := range n / 2 {
				(&Set{c}).Remove(element(4 * i))
			}
		}},
		"score range": {sorted, func(c *base) { (&SortedSet{c}).RemoveRange(0, n/2) }},
	} {
		run := func(b *Budget, fn func(*base)) error {
			b.BeginOperation()
			_, err := use(&Budgeted{c.v.next(), b}, key, c.v.head().Type, func(c *base) op.Result { fn(c); return op.Result{} })
			return err
		}
		var b Budget
		c.v.work = work{}
		err := run(&b, c.fn)
		if !errors.Is(err, ErrOverBudget) || b.Reduced() || c.v.work.reads > entryWorkMax/pageReadWork || c.v.work.writes > 0 {
			t.Errorf("%s: error %v after %+v", name, err, c.v.work)
		}
		small := func(c *base) { c.trees[0].seekRank(n / 2) }
		if err := run(&b, small); !errors.Is(err, ErrOverBudget) || !b.Reduced() {
			t.Errorf("%s: the entry's next operation returned %v, with Reduced %v", name, err, b.Reduced())
		}
		if err := run(&Budget{}, small); err != nil {
			t.Errorf("%s: a small operation in the next entry failed: %v", name, err)
		}
	}
}

func TestBudgetCountsTheChunkOfALongElement(t *testing.T) {
	work := func(bytes int) int {
		p := pager{budget: &Budget{}}
		p.newValue(make([]byte, bytes))
		return p.budget.spent
	}
	if inline, chunked := work(chunkedBytes), work(chunkedBytes+1); chunked != inline+chunkWork {
		t.Errorf("a page in two rows costs %d, and one in a single row %d", chunked, inline)
	}
}

func TestOnlyChunkedStringsCostWork(t *testing.T) {
	for bytes, want := range map[int]int{chunkedBytes: 0, chunkedBytes + 1: 2, 1 << 20: 2048} {
		var b Budget
		if err := b.SpendOnString(bytes); err != nil || b.spent != want {
			t.Errorf("%d bytes cost %d, want %d (%v)", bytes, b.spent, want, err)
		}
	}
}

func TestReadOfAPendingPageCostsLess(t *testing.T) {
	v := newView().next()
	for written, want := range map[op.Timestamp]int{v.now - 1: pageReadWork, v.now: decodeWork} {
		p := newPager(&Budgeted{v, &Budget{}}, key)
		v.rows[string(p.name(1).Sub)] = mvcc.Record{TS: written}
		p.read(1)
		if p.budget.spent != want {
			t.Errorf("a page of timestamp %d costs %d at %d, want %d", written, p.budget.spent, v.now, want)
		}
	}
}

// The first lookups in a flat hash search it in place, and cost nothing beyond its decoding.
func TestWorkOnAFlatHash(t *testing.T) {
	var b Budget
	flat := AppendFlat(nil, element(1), nil, element(0), nil)
	h := Hash{base: open(&Budgeted{newView(), &b}, key, op.TypeHash, flat)}
	for i := 1; i <= unsortedLookupsMax+1; i++ {
		want := decodeWork + 4/itemsPerWork + max(i-unsortedLookupsMax, 0)*seekWork
		if _, found := h.Get(element(0)); !found || b.spent != want {
			t.Fatalf("lookup %d: found %v, work %d, want %d", i, found, b.spent, want)
		}
	}
	if err := attempt(func() { open(newView(), key, op.TypeHash, AppendFlat(flat, element(2))) }); !errors.Is(err, ErrDamaged) {
		t.Errorf("a field without a value: %v", err)
	}
}
