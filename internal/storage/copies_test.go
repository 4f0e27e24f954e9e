package storage

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
)

func listedName(i int) op.Name { return op.Key(fmt.Appendf(nil, "k/%06d", i)) }

// putRecords writes the records [from, to) with their entries in the name index, and flushes. An empty value removes them.
func putRecords(t *testing.T, s *Store, from, to int, value string) {
	t.Helper()
	for i := from; i < to; {
		b := s.NewBatch()
		for end := min(i+100, to); i < end; i++ {
			if n := listedName(i); value == "" {
				b.Delete(AppendCurrent(nil, n))
				b.Delete(AppendName(nil, n))
			} else {
				b.Set(AppendCurrent(nil, n), []byte(value))
				AddName(b, n)
			}
		}
		must(t, b.Commit())
	}
	must(t, s.buffer.flush())
}

func finishPass(t *testing.T, s *Store) {
	t.Helper()
	for s.Copies().InPass() {
		must(t, s.Copies().Step())
	}
}

func buildCopies(t *testing.T, s *Store) {
	t.Helper()
	must(t, s.Copies().Start())
	finishPass(t, s)
}

func countCopies(t *testing.T, s *Store) (n int) {
	t.Helper()
	snap := s.Snapshot()
	defer snap.Close()
	lo, hi := allCopies()
	must(t, snap.Scan(lo, hi, false, true, func(_, _ []byte) (bool, error) { n++; return true, nil }))
	return n
}

// checkListing compares a listing of every nth indexed name with point reads, and returns how many records came from copies.
func checkListing(t *testing.T, snap *Snapshot, nth int) (fromCopies int) {
	t.Helper()
	listing, i := snap.Listing(), 0
	defer listing.Done()
	lo, hi := NameBounds(op.SpaceKey, nil, nil, nil)
	must(t, snap.Scan(lo, hi, false, true, func(key, _ []byte) (bool, error) {
		if i++; i%nth != 0 {
			return true, nil
		}
		name, err := ParseName(key)
		must(t, err)
		want, _, err := snap.Get(AppendCurrent(nil, name))
		must(t, err)
		got, ok, err := listing.Get(AppendCurrent(nil, name))
		if !ok || !bytes.Equal(got, want) {
			t.Errorf("%s is listed as %q, want %q", name.Key, got, want)
			return false, err
		}
		return true, err
	}))
	return int(listing.CopyReads())
}

func expectListed(t *testing.T, s *Store, state CopyState, fromCopies int) {
	t.Helper()
	snap := s.Snapshot()
	defer snap.Close()
	if got := checkListing(t, snap, 1); got != fromCopies || s.Copies().State() != state {
		t.Errorf("%d records came from copies in state %d, want %d in state %d", got, s.Copies().State(), fromCopies, state)
	}
}

const manyRecords = 2*stepRows + 100

func TestCopiesAreBuiltOnRequestAndDropped(t *testing.T) {
	o := testOptions(disktest.Dir(t))
	s := mustOpen(t, o)
	defer func() { _ = s.Close() }()
	reopen := func() {
		must(t, s.Close())
		s = mustOpen(t, o)
	}
	putRecords(t, s, 0, manyRecords, "1")
	if n := countCopies(t, s); n > 0 {
		t.Errorf("a store that has not started them has %d copies", n)
	}
	must(t, s.Copies().Start())
	must(t, s.Copies().Step())
	putRecords(t, s, 0, manyRecords/2, "2") // on both sides of the pass
	expectListed(t, s, CopiesBuilding, 0)
	finishPass(t, s)
	expectListed(t, s, CopiesComplete, manyRecords)

	putRecords(t, s, 0, 100, "")
	putRecords(t, s, 100, 200, "3")
	reopen()
	expectListed(t, s, CopiesComplete, manyRecords-100)
	if n := countCopies(t, s); n != manyRecords-100 {
		t.Errorf("%d copies remain for %d records", n, manyRecords-100)
	}

	before := s.Snapshot()
	must(t, s.Copies().Stop())
	must(t, s.Copies().Step())
	putRecords(t, s, manyRecords-100, manyRecords, "4")
	expectListed(t, s, CopiesDropping, 0)
	if n := checkListing(t, before, 1); n != manyRecords-100 {
		t.Errorf("an earlier snapshot has read %d copies", n)
	}
	before.Close()
	reopen()
	expectListed(t, s, CopiesDropping, 0)
	finishPass(t, s)
	reopen()
	expectListed(t, s, CopiesAbsent, 0)
	if n := countCopies(t, s); n > 0 {
		t.Errorf("%d copies remain", n)
	}
}

func TestInterruptedBuildLeavesNoCopies(t *testing.T) {
	for _, restart := range []bool{false, true} {
		o := testOptions(disktest.Dir(t))
		s := mustOpen(t, o)
		putRecords(t, s, 0, manyRecords, "1")
		must(t, s.Copies().Start())
		must(t, s.Copies().Step())
		if restart {
			must(t, s.Close())
			s = mustOpen(t, o)
		} else {
			must(t, s.Copies().Stop())
		}
		finishPass(t, s)
		if n := countCopies(t, s); n > 0 || s.Copies().State() != CopiesAbsent {
			t.Errorf("%d copies remain in state %d (restart: %v)", n, s.Copies().State(), restart)
		}
		must(t, s.Close())
	}
}

// An earlier release leaves the same state as a crash between the two transactions of a flush.
func TestCopiesCatchUpWithAnEarlierRelease(t *testing.T) {
	o := testOptions(disktest.Dir(t))
	s := mustOpen(t, o)
	defer func() { _ = s.Close() }()
	reopen := func(ignoreCopies bool) {
		must(t, s.Close())
		s = mustOpen(t, o)
		if ignoreCopies {
			s.Copies().setState(CopiesAbsent)
		}
	}
	putRecords(t, s, 0, manyRecords, "1")
	buildCopies(t, s)
	reopen(true)
	putRecords(t, s, 0, 100, "")
	putRecords(t, s, 100, 200, "2")
	putRecords(t, s, manyRecords, manyRecords+50, "2")
	reopen(false)
	expectListed(t, s, CopiesBuilding, 0)

	// Neither a flush nor a forced compaction may declare the copies complete.
	must(t, s.Copies().Step())
	putRecords(t, s, 300, 400, "3")
	forceAndWait(t, s)
	reopen(false)
	expectListed(t, s, CopiesBuilding, 0)

	before := s.db.MaxVersion()
	finishPass(t, s)
	expectListed(t, s, CopiesComplete, manyRecords-50)
	if n := countCopies(t, s); n != manyRecords-50 {
		t.Errorf("%d copies remain for %d records", n, manyRecords-50)
	}
	v, rewritten := s.buffer.newView(), 0
	defer s.releaseView(v)
	lo, hi := allCopies()
	must(t, s.walkStored(v.base, lo, hi, func(row storedRow) bool {
		if row.version > before && !row.marker {
			rewritten++
		}
		return true
	}))
	if rewritten > 251 { // The compaction may have touched one record.
		t.Errorf("the pass has written %d copies for 250 new records", rewritten)
	}
}

// A forced compaction writes the first key of each table again. Here that is a copy which the pass has just replaced.
func TestForcedCompactionKeepsTheWritesOfAPass(t *testing.T) {
	const records, valueBytes = stepRows - 100, 1000 // One step copies them all, and the copies fill a table.
	o := testOptions(disktest.Dir(t))
	s := mustOpen(t, o)
	defer func() { _ = s.Close() }()
	reopen := func(ignoreCopies bool) {
		must(t, s.Close())
		s = mustOpen(t, o)
		if ignoreCopies {
			s.Copies().setState(CopiesAbsent)
		}
	}
	putRecords(t, s, 0, records, strings.Repeat("o", valueBytes))
	buildCopies(t, s)
	forceAndWait(t, s)
	reopen(true)
	putRecords(t, s, 0, records, strings.Repeat("n", valueBytes))
	reopen(false)
	beginsWithACopy := func(table badger.TableInfo) bool {
		return table.Level == s.db.Opts().MaxLevels-1 && Kind(table.Left[0]) == KindCopy
	}
	if !slices.ContainsFunc(s.db.Tables(), beginsWithACopy) {
		t.Fatal("no table of the last level begins with a copy")
	}

	must(t, s.Copies().Step())
	forceAndWait(t, s)
	finishPass(t, s)
	expectListed(t, s, CopiesComplete, records)
}

func TestListingsBesideWritesPassesAndCompactions(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	putRecords(t, s, 0, manyRecords, "0")
	done := make(chan struct{})
	var others sync.WaitGroup
	others.Go(func() {
		for i := 0; !isClosed(done); i++ {
			from := i * 997 % (manyRecords - 300)
			putRecords(t, s, from, from+300, []string{fmt.Sprint(i), ""}[i%5/4])
		}
	})
	others.Go(func() {
		for nth := 1; !isClosed(done); nth = nth%(3*nearRows) + 7 {
			snap := s.Snapshot()
			checkListing(t, snap, nth)
			snap.Close()
		}
	})
	defer others.Wait()
	defer close(done)
	for range 5 {
		s.ForceCompaction()
		buildCopies(t, s)
		snap := s.Snapshot()
		if checkListing(t, snap, 1) == 0 {
			t.Error("no record came from a copy")
		}
		snap.Close()
		must(t, s.Copies().Stop())
		must(t, s.Copies().Step())
	}
}

func TestListingReadsRecordsInAnyOrder(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	for i := range 3 {
		putRecords(t, s, i, i+1, fmt.Sprint(i))
	}
	buildCopies(t, s)
	snap := s.Snapshot()
	defer snap.Close()
	listing := snap.Listing()
	var values [][]byte
	for _, i := range []int{1, 0, 1, 2, 7, 2} {
		value, _, err := listing.Get(AppendCurrent(nil, listedName(i)))
		must(t, err)
		values = append(values, value)
	}
	listing.Done()
	points, copies := s.Copies().Reads()
	if got := string(bytes.Join(values, []byte(","))); got != "1,0,1,2,,2" || points != 3 || copies != 3 {
		t.Errorf("got %s by %d point reads and %d copies", got, points, copies)
	}
}

// The copies share tables with other rows, but count toward no partition.
func TestSizesOmitTheCopies(t *testing.T) {
	const records, valueBytes = 2000, 200
	o := testOptions(disktest.Dir(t))
	o.MemTableBytes = 4 * testMemTable
	s := mustOpen(t, o)
	buildCopies(t, s)
	putRecords(t, s, 0, records, strings.Repeat("v", valueBytes))
	must(t, s.Close())
	s = mustOpen(t, o)
	defer s.Close()
	sizes, err := s.TableSizes()
	must(t, err)
	for what, size := range map[string]int64{"copies": sizes.Copies, "records": sizes.KeyRecords} {
		if size < records*valueBytes || size > records*(valueBytes+40) {
			t.Errorf("the %s take %d bytes", what, size)
		}
	}
	spans, err := s.Spans()
	must(t, err)
	if len(spans) != 1 || spans[0].Share(op.Position{}, op.Position{}) != spans[0].Bytes-sizes.Copies {
		t.Errorf("the spans are %+v, with %d bytes of copies", spans, sizes.Copies)
	}
}
