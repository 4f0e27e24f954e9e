package collection

import (
	"bytes"
	"errors"
	"iter"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// longElements is the number of elements in these tests. Together they exceed replyReadBytesMax.
const longElements = 20

func longElement(i int) []byte { return long(500_000 + i) }

func longList(t *testing.T) *memView {
	v := newView()
	do(t, v, UseList, func(l *List) {
		for i := range longElements {
			l.Insert(i, longElement(i))
		}
	})
	return v
}

// Replicas of an older release read every element, and that decides whether an entry has room.
func TestFindReadsOnlyElementsOfTheRightLength(t *testing.T) {
	v := longList(t)
	for rules, want := range map[op.ClusterVersion]int{op.V2: 1 + longElements, op.V3: 2} {
		v.rules, v.work = rules, work{}
		var found []int
		do(t, v, UseList, func(l *List) { found = slices.Collect(l.Find(longElement(7), 0, l.Len(), true)) })
		if !slices.Equal(found, []int{7}) || v.work.reads != want {
			t.Errorf("version %s: found %v with %d reads, want %d reads", rules, found, v.work.reads, want)
		}
	}
}

func TestFieldsReadNoValues(t *testing.T) {
	v := newView()
	want := [][]byte{element(2), element(1), element(3)}
	do(t, v, UseHash, func(h *Hash) {
		for _, field := range want {
			h.Set(field, longElement(0))
		}
	})
	v.work = work{}
	do(t, v, UseHash, func(h *Hash) {
		if got := fieldsOf(h.All(false)); !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("Fields: %q", got)
		}
		if got := fieldsOf(h.Range(0, 1, false)); !slices.EqualFunc(got, want[1:2], bytes.Equal) {
			t.Errorf("Range: %q", got)
		}
	})
	if v.work.reads != 1 {
		t.Errorf("%d reads, want only that of the head", v.work.reads)
	}
}

func TestLargeRangeIsRefusedFromTheStoredSize(t *testing.T) {
	v := longList(t)
	for from, want := range map[int]error{0: mvcc.ErrNoRoom, 1: mvcc.ErrNoRoom, 5: nil, longElements - 1: nil} {
		v.work = work{}
		_, err := UseList(v.next(), key, func(l *List) op.Result {
			l.ExpectRange(from, l.Len())
			return op.Result{}
		})
		if !errors.Is(err, want) || v.work.reads != 1 {
			t.Errorf("from %d: %v after %d reads, want %v after 1", from, err, v.work.reads, want)
		}
	}
}

func fieldsOf(pairs iter.Seq2[[]byte, []byte]) (fields [][]byte) {
	for field := range pairs {
		fields = append(fields, field)
	}
	return fields
}

func TestLimitsOfExpect(t *testing.T) {
	for _, c := range []struct {
		v     mvcc.View
		limit int
		want  error
	}{{newView(), replyReadBytesMax, mvcc.ErrNoRoom}, {recording(newView()), ReadBytesMax, ErrReadLimit}} {
		for extra, want := range []error{nil, c.want} {
			if err := attempt(func() { open(c.v, key, op.TypeList, nil).Expect(c.limit + extra) }); !errors.Is(err, want) {
				t.Errorf("%T, %d bytes: %v, want %v", c.v, c.limit+extra, err, want)
			}
		}
	}
}

// A large collection announces the size of a range that has at least half of its elements.
func TestAnnouncedSizeOfARange(t *testing.T) {
	const large = replyReadBytesMax + 1
	// Each type has 20 elements or rows. The sizes are those of the 10 that are outside [3, 13).
	for kind, outside := range map[op.Type]int{op.TypeList: 10 * 17, op.TypeSortedSet: 10 * 26, op.TypeStream: 10*18 + len("state")} {
		v := recording(newView())
		c := open(v, key, kind, nil)
		expect, elements := c.ExpectRange, 20
		if s := (&Stream{c}); kind == op.TypeStream {
			s.SetState([]byte("state"))
			s.Groups().Put(element(0), 0, nil)
			expect, elements = s.ExpectEntries, 19
		}
		for i := range elements {
			add(c, i, i)
		}
		for _, step := range []struct{ bytes, to, want int }{{large, 13, large - outside}, {large, 12, 0}, {large - 1, 13, 0}} {
			c.bytes, v.expected = step.bytes, 0
			expect(3, step.to)
			if v.expected != step.want {
				t.Errorf("type %d, %+v: announced %d bytes", kind, step, v.expected)
			}
		}
	}
}
