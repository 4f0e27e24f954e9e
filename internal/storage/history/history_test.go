package history

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

const testFileBytes = 24 << 10

// testStore is a Store with its catalog in a map, and a model of its visible rows.
type testStore struct {
	t         *testing.T
	path      string
	dir       *Dir
	set       *Set
	floors    Floors
	compactor *Compactor
	catalog   map[string][]byte
	rows      map[string][]byte
	// current holds the timestamp of each name's current version.
	current map[string]op.Timestamp
	now     op.Timestamp
	// onRoom, if set, answers HasRoom and Claim. The compactor calls it between two files.
	onRoom func() bool
	// onClaim, if set, runs before the compactor writes a file.
	onClaim func()
	// errs holds the next results of Err, and commitErr makes Commit fail.
	errs      []error
	commitErr error
	// lowDisk makes HasSpareRoom refuse, and refusals counts how often.
	lowDisk  bool
	refusals int
	// packs is Dir.Packs.
	packs func(key, value []byte) bool
}

func newTestStore(t *testing.T) *testStore {
	s := &testStore{t: t, path: disktest.Dir(t), catalog: map[string][]byte{}, rows: map[string][]byte{}, current: map[string]op.Timestamp{}}
	s.must(s.open())
	t.Cleanup(func() { s.dir.Close() })
	return s
}

func (s *testStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testStore) open() error {
	var c Catalog
	for _, key := range slices.Sorted(maps.Keys(s.catalog)) {
		s.must(c.Add(Record{[]byte(key), s.catalog[key]}))
	}
	dir, set, err := Open(s.path, &c)
	if err != nil {
		return err
	}
	if s.dir != nil {
		s.dir.Close()
	}
	dir.Packs = func(key, value []byte) bool { return s.packs != nil && s.packs(key, value) }
	s.dir, s.set, s.floors, s.compactor = dir, set, c.Floors, NewCompactor(s, dir, testFileBytes, testFileBytes)
	return nil
}

func (s *testStore) Current() (*Set, Floors) {
	s.set.Acquire()
	return s.set, s.floors
}

func (s *testStore) Commit(c Change) error {
	for _, f := range slices.Concat(c.added, c.removed) {
		if _, err := os.Stat(filepath.Join(s.path, f.name())); err != nil {
			s.t.Errorf("a crash during the commit would lose a file: %v", err)
		}
	}
	if s.commitErr != nil {
		return s.commitErr
	}
	s.record(c.Records())
	old := s.set
	s.set = old.Apply(c)
	old.Release()
	return nil
}

func (s *testStore) HasRoom(int64) bool { return s.onRoom == nil || s.onRoom() }

func (s *testStore) Claim(n int64) (func(), bool) {
	if s.onClaim != nil {
		s.onClaim()
	}
	return func() {}, s.HasRoom(n)
}

func (s *testStore) Err() (err error) {
	if len(s.errs) > 0 {
		err, s.errs = s.errs[0], s.errs[1:]
	}
	return err
}

func (s *testStore) HasSpareRoom(int64) bool {
	if s.lowDisk {
		s.refusals++
	}
	return !s.lowDisk
}

func (s *testStore) record(all []Record) {
	for _, r := range all {
		s.catalog[string(r.Key)] = r.Value
		if r.Value == nil {
			delete(s.catalog, string(r.Key))
		}
	}
}

const testSlots = 8

// testName returns the name with a number. Some names are prefixes of others before they are escaped.
func testName(i int) []byte {
	return fmt.Appendf(nil, "h%c\x00%c%s\x00\x01\x00\x01", 1+i%2, i/2%testSlots, bytes.Repeat([]byte("k\x00\xff"), i/2/testSlots))
}

func rowKey(name []byte, ts op.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(bytes.Clone(name), ^uint64(ts))
}

// replace returns the rows that writes of some names leave. A negative number n writes the name -n
// without a row, as for a version that is stored elsewhere.
func (s *testStore) replace(names ...int) map[string][]byte {
	rows := map[string][]byte{}
	for _, i := range names {
		name := testName(max(i, -i))
		s.now++
		if i >= 0 {
			rows[string(rowKey(name, s.current[string(name)]))] = fmt.Appendf(AppendHeader(nil, s.now), "%0150d", s.now)
		}
		s.current[string(name)] = s.now
	}
	return rows
}

func (s *testStore) flush(rows map[string][]byte) {
	if len(rows) == 0 {
		return
	}
	c, err := s.dir.Flush(func(yield func(key, value []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			yield([]byte(key), rows[key])
		}
	}, 0)
	s.must(err)
	s.must(s.Commit(c))
	maps.Copy(s.rows, rows)
}

// fill flushes runs that each replace the first 40 names.
func (s *testStore) fill(runs int) {
	names := make([]int, 40)
	for i := range names {
		names[i] = i
	}
	for range runs {
		s.flush(s.replace(names...))
	}
}

// edit changes the floors of the slots [from, to).
func (s *testStore) edit(from, to byte, e Edit) {
	e.Lo = []byte{0, from}
	if to < testSlots {
		e.Hi = []byte{0, to}
	}
	old := s.floors
	s.floors = old.Apply(e, s.set)
	s.record(s.floors.Records(old))
	maps.DeleteFunc(s.rows, func(key string, value []byte) bool {
		return key[3] >= from && key[3] < to && (e.Clear || Replaced(value) <= e.Floor)
	})
}

func (s *testStore) compact() {
	for worked := true; worked; {
		var err error
		worked, err = s.compactor.Compact()
		s.must(err)
	}
}

func read(it *Iterator) (all []string, err error) {
	defer it.Close()
	return readSome(it, math.MaxInt)
}

func readSome(it *Iterator, limit int) (all []string, err error) {
	for len(all) < limit {
		key, value, err := it.Peek()
		if key == nil {
			return all, err
		}
		all = append(all, string(key)+string(value))
		it.Next()
	}
	return all, nil
}

// modelRows returns a range of the model. sorted holds the model's keys.
func (s *testStore) modelRows(sorted []string, lo, hi []byte) (all []string) {
	first, _ := slices.BinarySearch(sorted, string(lo))
	for _, key := range sorted[first:] {
		if len(hi) > 0 && key >= string(hi) {
			break
		}
		all = append(all, key+string(s.rows[key]))
	}
	return all
}

// checkReset compares one iterator with the model over many ranges, most of which ascend. It leaves
// some of them unfinished.
func (s *testStore) checkReset(sorted []string, names int, rnd *rand.Rand) {
	s.t.Helper()
	var all [][]byte
	for range 20 {
		all = append(all, testName(rnd.IntN(names)))
	}
	slices.SortFunc(all[2:], bytes.Compare)
	it := s.set.NewIterator(s.floors, nil, nil, false)
	defer it.Close()
	for i, name := range all {
		last := all[min(i+rnd.IntN(8)/7, len(all)-1)]
		lo, hi, limit := randomBound(rnd, name, s.now), randomBound(rnd, last, s.now), 1<<rnd.IntN(10)
		it.Reset(lo, hi)
		want := s.modelRows(sorted, lo, hi)
		got, err := readSome(it, limit)
		if err != nil || !slices.Equal(got, want[:min(limit, len(want))]) {
			s.t.Fatalf("[%q, %q) after a reset: got %d rows, want up to %d of %d: %v", lo, hi, len(got), limit, len(want), err)
		}
	}
}

// check compares a range with the model.
func (s *testStore) check(sorted []string, lo, hi []byte, reverse bool) {
	s.t.Helper()
	want := s.modelRows(sorted, lo, hi)
	if reverse {
		slices.Reverse(want)
	}
	got, err := read(s.set.NewIterator(s.floors, lo, hi, reverse))
	if err != nil || !slices.Equal(got, want) {
		s.t.Fatalf("[%q, %q), reverse %t: got %d rows, want %d: %v", lo, hi, reverse, len(got), len(want), err)
	}
}

// checkLookup compares a Lookup with the model.
func (s *testStore) checkLookup(sorted []string, key []byte, hint *atomic.Int32) error {
	s.t.Helper()
	var want []byte
	if i, _ := slices.BinarySearch(sorted, string(key)); i < len(sorted) {
		name, row := key[:len(key)-timestampBytes], s.rows[sorted[i]]
		if sorted[i][:len(sorted[i])-timestampBytes] == string(name) && Replaced(row) > timestampOf(key) {
			want = row
		}
	}
	got, err := s.set.Lookup(s.floors, key, hint)
	if err == nil && !bytes.Equal(got, want) {
		s.t.Fatalf("%q: got %q, want %q", key, got, want)
	}
	return err
}

func (s *testStore) checkAll() {
	s.t.Helper()
	s.check(slices.Sorted(maps.Keys(s.rows)), nil, nil, false)
}

func (s *testStore) filesOnDisk() int {
	all, err := listFiles(s.path)
	s.must(err)
	return len(all)
}

// randomBound returns a row's key, a prefix of one, or the bound just after one or after its name.
func randomBound(rnd *rand.Rand, name []byte, now op.Timestamp) []byte {
	key := rowKey(name, op.Timestamp(rnd.Uint64N(uint64(now)+2)))
	switch rnd.IntN(6) {
	case 0:
		return key[:rnd.IntN(len(key))]
	case 1:
		return append(key, 0)
	case 2:
		return afterName(name)
	}
	return key
}

// Whatever is flushed, hidden, compacted and reopened, every range has exactly the visible rows.
func TestAgainstModel(t *testing.T) {
	longtest.SkipIfShort(t)
	t.Run("rows", func(t *testing.T) { runModel(t, newTestStore(t)) })
	t.Run("packs", func(t *testing.T) {
		s := newTestStore(t)
		s.packs = func(_, value []byte) bool { return Replaced(value)%16 != 0 }
		runModel(t, s)
		if !slices.ContainsFunc(s.set.files, func(f *file) bool { return f.entries < f.rows/2 }) {
			t.Error("no file has packs")
		}
	})
}

func runModel(t *testing.T, s *testStore) {
	const names = 60
	rnd, resets := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4))
	randomEdit := func() {
		from := byte(rnd.IntN(testSlots))
		s.edit(from, from+1+byte(rnd.IntN(testSlots)), Edit{Floor: s.now - min(s.now, 2500), Clear: rnd.IntN(12) == 0})
	}
	s.onRoom = func() bool {
		if rnd.IntN(4) == 0 {
			randomEdit()
		}
		return rnd.IntN(10) > 0
	}
	var level uint64
	var files int
	var hint atomic.Int32
	steps := 300
	if testing.Short() || longtest.Quick() {
		steps = 120
	}
	for step := range steps {
		written := make([]int, 1+rnd.IntN(60))
		for i := range written {
			written[i] = rnd.IntN(1 + rnd.IntN(names))
			if rnd.IntN(10) == 0 {
				written[i] *= -1
			}
		}
		// A snapshot spreads the rows of a name over runs in any order.
		rows, later := s.replace(written...), map[string][]byte{}
		for _, key := range slices.Sorted(maps.Keys(rows)) {
			if step%5 == 0 && rnd.IntN(2) == 0 {
				later[key] = rows[key]
				delete(rows, key)
			}
		}
		s.flush(rows)
		s.flush(later)
		switch rnd.IntN(20) {
		case 0, 1, 2:
			randomEdit()
		case 3, 4, 5, 6:
			s.compact()
		case 7:
			s.must(s.open())
		}
		sorted := slices.Sorted(maps.Keys(s.rows))
		for i := range 8 {
			name := testName(rnd.IntN(1 + rnd.IntN(names)))
			other := name
			if i == 0 {
				other = testName(rnd.IntN(names))
			}
			s.check(sorted, randomBound(rnd, name, s.now), randomBound(rnd, other, s.now), rnd.IntN(2) == 0)
		}
		s.checkReset(sorted, names, resets)
		for range 30 {
			s.must(s.checkLookup(sorted, rowKey(testName(resets.IntN(1+resets.IntN(names))), op.Timestamp(resets.Uint64N(uint64(s.now)+2))), &hint))
		}
		for _, r := range s.set.runs {
			level, files = max(level, r.level), max(files, len(r.files))
		}
	}
	s.checkAll()
	if level < 1 || files < 2 && s.packs == nil || s.filesOnDisk() != len(s.set.files) {
		t.Errorf("runs reached level %d and %d files; %d files are listed and %d exist", level, files, len(s.set.files), s.filesOnDisk())
	}
}

// In a steady state, files expire whole, runs stay few, and the hidden rows are a small share.
func TestSteadyState(t *testing.T) {
	longtest.SkipIfShort(t)
	const kept = 300 // flushes
	s := newTestStore(t)
	for i := range 2 * kept / 10 {
		s.fill(10)
		s.edit(0, testSlots, Edit{Floor: s.now - min(s.now, kept*40)})
		s.compact()
		if i == 0 {
			continue
		}
		var rows uint64
		for _, f := range s.set.files {
			rows += f.rows
		}
		if len(s.set.runs) > 2*mergeRuns+runShare*mergeRunsMin || rows > kept*40*(runShare+1)/runShare {
			t.Fatalf("after %d flushes there are %d runs with %d rows", 10*i, len(s.set.runs), rows)
		}
	}
	s.checkAll()
	s.edit(0, testSlots, Edit{Floor: s.now})
	before := s.dir.lastID.Load()
	s.compact()
	if s.filesOnDisk() != 0 || len(s.dir.inUse) != 0 || s.dir.lastID.Load() != before || s.compactor.Deleted() != 2*kept*40 {
		t.Errorf("%d files are left, %d were written, and %d rows were deleted", s.filesOnDisk(), s.dir.lastID.Load()-before, s.compactor.Deleted())
	}
}

// A range whose floor does not rise keeps its own rows, but not those of the others.
func TestLaggingRange(t *testing.T) {
	s := newTestStore(t)
	s.fill(40)
	before := s.set.Bytes()
	s.edit(1, testSlots, Edit{Floor: s.now})
	s.compact()
	s.checkAll()
	if len(s.rows) == 0 || s.set.Bytes() > before/3 {
		t.Errorf("%d rows take %d of %d bytes", len(s.rows), s.set.Bytes(), before)
	}
}

// A read of one version opens at most two runs, although all have the name.
func TestPointReadOpensFewRuns(t *testing.T) {
	s := newTestStore(t)
	s.fill(30)
	name := testName(7)
	for ts := op.Timestamp(50); ts < s.now+50; ts += 7 {
		it := s.set.NewIterator(nil, rowKey(name, ts), afterName(name), false)
		key, _, err := it.Peek()
		if key == nil || len(it.cursors) > 2 {
			t.Fatalf("at %d: key %q from %d runs: %v", ts, key, len(it.cursors), err)
		}
		it.Close()
	}
}

func TestSetOutlivesItsFiles(t *testing.T) {
	s := newTestStore(t)
	s.fill(3)
	old, floors := s.Current()
	s.edit(0, testSlots, Edit{Clear: true})
	s.compact()
	if rows, err := read(old.NewIterator(floors, nil, nil, false)); len(rows) != 3*40 || s.filesOnDisk() != 0 {
		t.Errorf("read %d rows, and %d files are left: %v", len(rows), s.filesOnDisk(), err)
	}
	old.Release()
	if len(s.dir.inUse) != 0 {
		t.Errorf("%d files are still mapped", len(s.dir.inUse))
	}
	// The IDs of new runs must not start below the cleared ones again.
	s.must(s.open())
	s.fill(1)
	s.checkAll()
}

func TestOpenRemovesUnlistedFiles(t *testing.T) {
	s := newTestStore(t)
	s.fill(1)
	catalog, rows := maps.Clone(s.catalog), maps.Clone(s.rows)
	s.fill(2)
	s.catalog, s.rows = catalog, rows
	s.must(s.open())
	s.checkAll()
	if s.filesOnDisk() != 1 {
		t.Errorf("%d files exist, want 1", s.filesOnDisk())
	}
}

// Damage to a mapped file ends reads and compactions with an error. It never shortens the result.
func TestDamagedBlock(t *testing.T) {
	s := newTestStore(t)
	s.fill(mergeRuns)
	f := s.set.files[1]
	for _, at := range []int{100, blockBytes + 100} { // in the first and the last block
		restore := s.overwrite(f, at, ^f.checker.Data()[at])
		for _, reverse := range []bool{false, true} {
			if rows, err := read(s.set.NewIterator(nil, nil, nil, reverse)); !isDamage(err) {
				t.Errorf("byte %d, reverse %t: read %d rows: %v", at, reverse, len(rows), err)
			}
		}
		s.compactor.fileBytes = 1 << 20
		if _, err := s.compactor.Compact(); !isDamage(err) || s.filesOnDisk() != mergeRuns {
			t.Errorf("byte %d: the merge left %d files: %v", at, s.filesOnDisk(), err)
		}
		if err := s.open(); !isDamage(err) {
			t.Errorf("byte %d: opening returned %v", at, err)
		}
		restore()
	}
	s.checkAll()
}
