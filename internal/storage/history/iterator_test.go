package history

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/op"
)

// Every range of a name has the model's rows, however its versions are spread over runs.
func TestEveryRangeOfAName(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 8))
	for layout := range 6 {
		s := newTestStore(t)
		rows := s.replace(2, 2, 2, 4, 2, -2, 2, 2, 0, 2, 2)
		runs := []map[string][]byte{{}, {}, {}, {}, {}}
		for i, key := range slices.Sorted(maps.Keys(rows)) {
			// The first two layouts put adjacent versions in different runs, in each order.
			run := []int{i % len(runs), (len(rows) - i) % len(runs), rnd.IntN(len(runs))}[min(layout, 2)]
			runs[run][key] = rows[key]
		}
		for _, run := range runs {
			s.flush(run)
		}
		s.edit(0, testSlots, Edit{Floor: op.Timestamp(layout / 4 * 3)})
		name := testName(2)
		bounds := [][]byte{nil, name, afterName(name)}
		for ts := range s.now + 1 {
			bounds = append(bounds, rowKey(name, ts), append(rowKey(name, ts), 0))
		}
		sorted := slices.Sorted(maps.Keys(s.rows))
		for _, lo := range bounds {
			for _, hi := range bounds {
				s.check(sorted, lo, hi, false)
				s.check(sorted, lo, hi, true)
			}
		}
	}
}

func TestResetAndSkip(t *testing.T) {
	s := newTestStore(t)
	s.fill(3)
	s.flush(s.replace(0)) // This run ends before most names.
	sorted := slices.Sorted(maps.Keys(s.rows))
	key := func(i int) []byte { return []byte(sorted[i]) }
	expect := func(it *Iterator, what string, want []string) {
		t.Helper()
		if got, err := readSome(it, len(sorted)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %d rows, want %d: %v", what, len(got), len(want), err)
		}
	}
	for _, reverse := range []bool{false, true} {
		it := s.set.NewIterator(nil, nil, nil, reverse)
		for _, first := range []int{0, 10, 5, 50, 5, 100, 90} {
			it.Reset(key(first), key(first+10))
			want := s.modelRows(sorted, key(first), key(first+10))
			if reverse {
				slices.Reverse(want)
			}
			expect(it, "after a reset", want)
		}
		it.Close()
	}
	it := s.set.NewIterator(nil, nil, nil, false)
	defer it.Close()
	it.Skip(key(60))
	it.Skip(key(20))
	expect(it, "after skipping forward and back", s.modelRows(sorted, key(60), nil))
	name := testName(7)
	it.Reset(name, afterName(name))
	it.Skip([]byte{0xFE})
	expect(it, "after skipping the name", nil)
}

// A seek past many unwanted rows of a name ends at the first wanted one.
func TestManyVersionsOfAName(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(slices.Repeat([]int{2, 4}, 8*nearRows)...))
	s.edit(0, testSlots, Edit{Floor: s.now / 2})
	sorted := slices.Sorted(maps.Keys(s.rows))
	s.check(sorted, nil, nil, true)
	s.checkNames(8)
	it := s.set.NewIterator(s.floors, nil, nil, false)
	_, _, err := it.Peek()
	s.must(err)
	to := []byte(sorted[3*nearRows])
	it.Skip(to)
	if got, err := read(it); err != nil || !slices.Equal(got, s.modelRows(sorted, to, nil)) {
		t.Errorf("%d of %d rows follow the skip: %v", len(got), len(sorted)-3*nearRows, err)
	}
}

// An iterator seeks past a long stretch of unwanted rows. It would fail at a damaged block in there.
func TestUnwantedRowsStayUnread(t *testing.T) {
	for name, hide := range map[string]func(s *testStore, it *Iterator){
		"skipped":                       func(_ *testStore, it *Iterator) { it.Skip(testName(4)) },
		"old versions of a name":        func(s *testStore, _ *Iterator) { s.edit(1, 2, Edit{Floor: s.now - 1}) },
		"a cleared interval":            func(s *testStore, _ *Iterator) { s.edit(1, 2, Edit{Clear: true}) },
		"an interval at its last floor": func(s *testStore, _ *Iterator) { s.edit(1, 2, Edit{Floor: s.now}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestStore(t)
			s.flush(s.replace(slices.Concat([]int{0, 18}, slices.Repeat([]int{2}, 200), []int{4, 18})...))
			s.overwrite(s.set.files[0], 4*blockBytes, 0xff, 0xff)
			it := s.set.NewIterator(nil, nil, nil, false)
			_, _, err := it.Peek()
			s.must(err)
			hide(s, it)
			it.floors = s.floors
			want := s.modelRows(slices.Sorted(maps.Keys(s.rows)), it.lo, nil)
			if got, err := read(it); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %d rows, want %d: %v", len(got), len(want), err)
			}
		})
	}
}

// A read of one version opens only the runs that may hold it.
func TestReadOpensOnlyCandidateRuns(t *testing.T) {
	s := newTestStore(t)
	for range 6 {
		s.flush(s.replace(2)) // Run i holds the version from i to i+1.
	}
	s.flush(s.replace(0, 4)) // Only its Bloom filter shows that this run lacks the name.
	name := testName(2)
	it := s.set.NewIterator(nil, name, rowKey(name, 6), false)
	if key, _, err := it.Peek(); key != nil || err != nil || slices.ContainsFunc(it.kept, func(c *cursor) bool { return c != nil }) {
		t.Errorf("a read of later versions opened a run: %v", err)
	}
	it.Close()
	for _, c := range []struct {
		lo      []byte
		reverse bool
		want    []int
	}{
		{rowKey(name, 3), false, []int{3}},
		{append(rowKey(name, 3), 0), false, []int{2}},
		{name, false, []int{5}},
		{name, true, []int{0}},
	} {
		it := s.set.NewIterator(nil, c.lo, afterName(name), c.reverse)
		_, _, err := it.Peek()
		var opened []int
		for i, cursor := range it.kept {
			if cursor != nil {
				opened = append(opened, i)
			}
		}
		if err != nil || !slices.Equal(opened, c.want) {
			t.Errorf("from %q, reverse %t: opened the runs %v, want %v: %v", c.lo, c.reverse, opened, c.want, err)
		}
		it.Close()
	}
}
