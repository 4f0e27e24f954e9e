package collection

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

func TestMalformedNodes(t *testing.T) {
	encode := func(height byte, it item) []byte { return codec.AppendBytes([]byte{height}, it) }
	leaf := newItem(0, text{}, text{inline: []byte("v")})
	long := func(page uint64, size int) item { return newItem(0, text{}, text{page: page, size: size}) }
	for what, c := range map[string]struct {
		page []byte
		ok   bool
	}{
		"a leaf":                  {encode(0, leaf), true},
		"no item":                 {[]byte{0}, false},
		"a truncated page":        {encode(0, leaf)[:len(leaf)+1], false},
		"a truncated length":      {append(encode(0, leaf), 0x80), false},
		"an empty item":           {encode(0, nil), false},
		"a truncated item":        {encode(0, leaf[:len(leaf)-1]), false},
		"a surplus byte":          {encode(0, append(slices.Clone(leaf), 0)), false},
		"the largest element":     {encode(0, long(1, BytesMax)), true},
		"a larger element":        {encode(0, long(1, BytesMax+1)), false},
		"an element without size": {encode(0, item{0, 0, 1, 1}), false},
		"an element in page 0":    {encode(0, item{0, 0, 1, 0, 1}), false},
		"the largest child":       {encode(1, childItem(BytesMax, text{}, 1, trim{})), true},
		"a larger child":          {encode(1, childItem(BytesMax+1, text{}, 1, trim{})), false},
		"an empty child":          {encode(1, childItem(0, text{}, 1, trim{})), false},
	} {
		if _, ok := decodeNode(c.page); ok != c.ok {
			t.Errorf("%s: decoded: %v", what, ok)
		}
	}
}

func TestMalformedTrims(t *testing.T) {
	malformed := trim{front: -1}
	for _, c := range []struct {
		value []byte
		want  trim
	}{
		{codec.AppendUint(nil, 7, BytesMax, BytesMax), trim{BytesMax, BytesMax}},
		{codec.AppendUint(nil, 7, BytesMax+1, 0), malformed},
		{codec.AppendUint(nil, 7, 0, BytesMax+1), malformed},
		{[]byte{7, 1}, malformed},
		{[]byte{7, 0x80}, malformed},
	} {
		if got := newItem(1, text{}, text{inline: c.value}).trim(); got != c.want {
			t.Errorf("%x is the trim %v, want %v", c.value, got, c.want)
		}
	}
	// A trim must leave an element in each child at an end.
	for cut, want := range map[trim]bool{{1, 1}: true, {2, 1}: false, {0, 3}: false, malformed: false} {
		leaf, inner := &node{}, &node{height: 1}
		leaf.splice(0, 0, slices.Repeat([]item{newItem(0, text{}, text{})}, 3)...)
		inner.splice(0, 0, childItem(3, text{}, 1, trim{}))
		if a, b := leaf.applyTrim(cut), inner.applyTrim(cut); a != want || b != want {
			t.Errorf("%v applies to a leaf: %v; to an inner node: %v", cut, a, b)
		}
	}
}

func TestFlatEncoding(t *testing.T) {
	for _, bad := range []string{"\x02\x01a", "\x01\x02a"} {
		if _, err := FlatStrings([]byte(bad)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	score := binary.BigEndian.AppendUint64(nil, math.Float64bits(1.5))
	if FlatScore(score) != 1.5 || !math.IsNaN(FlatScore(score[1:])) {
		t.Errorf("%x is %v, and without a byte %v", score, FlatScore(score), FlatScore(score[1:]))
	}
	small, large := listOf(t, 3).head(), listOf(t, 1000).head()
	if HasPages(op.TypeList, small.Value) || !HasPages(op.TypeList, large.Value) || !HasPages(op.TypeList, []byte{formatHead}) {
		t.Error("only a large list and a damaged head may have pages")
	}
	for extra, want := range []int{FlatBytesMax, 0} {
		v := newView()
		do(t, v, UseList, func(l *List) { l.Insert(0, long(FlatBytesMax-5+extra)) })
		if flat, err := Flatten(v, key, op.TypeList, v.head().Value); err != nil || len(flat) != want {
			t.Errorf("a list of %d bytes is flattened to %d: %v", Size(op.TypeList, v.head().Value), len(flat), err)
		}
	}
}

func TestSweepSparesStagedPagesForTheirTime(t *testing.T) {
	began := op.Timestamp(1).Add(1000)
	for now, want := range map[op.Timestamp]int64{began.Add(StagedLifetimeMilli): 0, began.Add(StagedLifetimeMilli) + 1: 1} {
		v, staged := newView(), pageName(key, stagedFlag|uint64(began), 1).Sub
		v.now, v.rows[string(staged)] = now, mvcc.Record{}
		res, err := Sweep(v, &op.SweepPages{Key: key, Subs: [][]byte{staged, pageName(key, 1, 1).Sub}})
		if err != nil || res.Int != want || len(v.rows) != 1-int(want) {
			t.Errorf("at %d: %d pages were swept and %d remain: %v", now, res.Int, len(v.rows), err)
		}
	}
}

func TestBudgetBounds(t *testing.T) {
	const read = entryWorkMax/pageReadWork - pageWriteWork // leaves room for pageReadWork writes
	if !WithinBudget(read, pageReadWork) || WithinBudget(read+1, pageReadWork) || WithinBudget(read, pageReadWork+1) {
		t.Errorf("%d reads and %d writes do not use exactly the budget", read, pageReadWork)
	}
	p := pager{budget: &Budget{}}
	spend := func(work int) (err error) {
		defer catch(&err)
		p.spend(work)
		p.budget.BeginOperation()
		return nil
	}
	for _, step := range []struct {
		work    int
		reduced bool
		err     error
	}{{entryWorkMax / 2, false, nil}, {1, true, nil}, {entryWorkMax/2 - 1, true, nil}, {1, true, ErrOverBudget}} {
		if err := spend(step.work); !errors.Is(err, step.err) || p.budget.Reduced() != step.reduced {
			t.Errorf("after %d units: %v, and reduced: %v", p.budget.spent, err, p.budget.Reduced())
		}
	}
}

func TestStreamTables(t *testing.T) {
	const rows, kept = 2 * rebuildMin, 10
	v := newView()
	do(t, v, UseStream, func(s *Stream) {
		s.SetState([]byte("state"))
		s.Groups().Put([]byte("group"), 1, nil)
		for i := range rows {
			s.Entries().Put(element(i), 1, []byte("v"))
		}
	})
	_, generation, _ := StreamState(v.head().Value)
	v.work = work{}
	do(t, v, UseStream, func(s *Stream) { s.Entries().Put(element(0), 1, []byte("v")) })
	if v.work.writes > 0 {
		t.Errorf("storing the same row wrote %d records", v.work.writes)
	}
	do(t, v, UseStream, func(s *Stream) {
		s.Entries().Put(element(0), 2, []byte("v"))
		s.Entries().Put(element(1), 1, []byte("longer"))
		before := s.Bytes()
		s.Entries().RemoveRange(kept, rows)
		if got, want := before-s.Bytes(), (rows-kept)*(1+len(element(0))+2); got != want {
			t.Errorf("the removal freed %d bytes, want %d", got, want)
		}
	})
	do(t, v, UseStream, func(s *Stream) {
		got := fmt.Sprintf("%d %d %d %s", s.Len(), s.Groups().Len(), s.Entries().At(0).Number, s.Entries().At(1).Value())
		if want := fmt.Sprint(kept, " 1 2 longer"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	if state, rebuilt, ok := StreamState(v.head().Value); !ok || !bytes.Equal(state, []byte("state")) || rebuilt == generation {
		t.Errorf("the state is %q, %v, in generation %d after %d", state, ok, rebuilt, generation)
	}
	if _, _, ok := StreamState(listOf(t, 1).head().Value); ok {
		t.Error("a list has the state of a stream")
	}
}
