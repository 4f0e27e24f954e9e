package collection

import (
	"errors"
	"fmt"
	"iter"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// recordingView is a Remote that records what an operation announces.
type recordingView struct {
	txView
	prefetched  map[string]bool // by Name.Sub
	unannounced int             // reads of other pages
	expected    int             // the last argument of Expect
}

func recording(v *memView) *recordingView {
	return &recordingView{memView: v, prefetched: map[string]bool{}}
}

func (v *recordingView) Prefetch(pages iter.Seq[op.Name]) error {
	for n := range pages {
		if _, ok := v.rows[string(n.Sub)]; !ok {
			return fmt.Errorf("prefetching %x, which is missing", n.Sub)
		}
		v.prefetched[string(n.Sub)] = true
	}
	return nil
}

func (v *recordingView) Expect(bytes int) error {
	v.expected = bytes
	return nil
}

func (v *recordingView) Get(n op.Name) (mvcc.Record, bool, error) {
	if n.Space == op.SpacePage && !v.prefetched[string(n.Sub)] {
		v.unannounced++
	}
	return v.memView.Get(n)
}

// listWith returns a list of n copies of an element.
func listWith(t *testing.T, n int, e []byte) *memView {
	v := newView()
	do(t, v, UseList, func(l *List) {
		for i := range n {
			l.Insert(i, e)
		}
	})
	return v
}

func TestRangePrefetchesItsPages(t *testing.T) {
	for _, c := range []struct{ elements, bytes, unannounced int }{{400, 600, 0}, {3, prefetchBytesMax / 2, 1}} {
		v := recording(listWith(t, c.elements, long(c.bytes)))
		err := attempt(func() {
			l := List{openHead(v)}
			l.Insert(0, long(600)) // Its page is not stored.
			for range l.Range(0, l.Len(), false) {
			}
		})
		if err != nil || v.unannounced != c.unannounced {
			t.Errorf("%+v: %d reads were not announced (%v)", c, v.unannounced, err)
		}
	}
}

func TestSearchPrefetchesAfterSomeLoads(t *testing.T) {
	const elements = 600
	list := listWith(t, elements, long(600))
	for _, length := range []int{600, 601} {
		v := recording(list)
		for range (&List{openHead(v)}).Find(long(length), 0, elements, false) {
		}
		if many := len(v.prefetched) > elements/2; many != (length == 600) {
			t.Errorf("a search for %d bytes prefetched %d pages", length, len(v.prefetched))
		}
	}
}

func TestIterationKeepsOnlyItsLastLeaf(t *testing.T) {
	const elements = 500
	for _, reverse := range []bool{false, true} {
		l := List{openHead(listOf(t, elements))}
		for range l.Range(0, elements, reverse) {
		}
		if len(l.pages.nodes) != 1 {
			t.Errorf("reverse %v: %d nodes are in memory", reverse, len(l.pages.nodes))
		}
	}
}

func TestReadLimitIsInclusive(t *testing.T) {
	list := listWith(t, 1, long(600))
	for v, tooMuch := range map[mvcc.View]error{list: mvcc.ErrNoRoom, recording(list): ErrReadLimit} {
		for room, want := range map[int]error{600: nil, 599: tooMuch} {
			l := List{openHead(v)}
			l.pages.readRoom = room
			if err := attempt(func() { l.At(0) }); !errors.Is(err, want) {
				t.Errorf("%T with room for %d bytes: %v, want %v", v, room, err, want)
			}
		}
	}
}

func TestPageMustMatchItsParent(t *testing.T) {
	for what, damage := range map[string]func(*node){
		"no item":        func(n *node) { n.items = nil },
		"a missing item": func(n *node) { n.items = n.items[1:] },
	} {
		v := listOf(t, 500)
		c := openHead(v)
		root := c.trees[0].root
		leaf := c.pages.child(root, 0)
		damage(leaf)
		c.pages.write(root.items[0].child(), leaf.encode())
		if _, err := Flatten(v, key, op.TypeList, v.head().Value); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
