package history

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kahuna/internal/storage/badgerx"
)

func isDamage(err error) bool {
	_, ok := errors.AsType[*badgerx.DamagedError](err)
	return ok
}

// overwrite changes bytes of a mapped file, and returns a function that restores them.
func (s *testStore) overwrite(f *file, at int, with ...byte) (restore func()) {
	write := func(b []byte) {
		out, err := os.OpenFile(filepath.Join(s.path, f.name()), os.O_WRONLY, 0)
		s.must(err)
		_, err = out.WriteAt(b, int64(at))
		s.must(errors.Join(err, out.Close()))
	}
	old := bytes.Clone(f.checker.Data()[at:][:len(with)])
	write(with)
	return func() { write(old) }
}

// verify returns the total size and the errors of a pass.
func (s *testStore) verify() (total int64, all error) {
	for size, err := range Verify(s) {
		total, all = total+size, errors.Join(all, err)
	}
	return total, all
}

// checkNames compares the rows of each of the first names with the model, in both directions.
func (s *testStore) checkNames(names int) {
	s.t.Helper()
	sorted := slices.Sorted(maps.Keys(s.rows))
	for i := range 2 * names {
		s.check(sorted, testName(i/2), afterName(testName(i/2)), i%2 == 1)
	}
}

// Release 1.2.0 wrote the file and the catalog after the same calls as below. Reads by name depend on its
// Bloom filter and on its order of keys.
func TestFileOfRelease120(t *testing.T) {
	s := newTestStore(t)
	var names []int
	for i := range 60 {
		names = append(names, i%20)
	}
	s.flush(s.replace(names...))
	s.edit(2, 4, Edit{Floor: 30})

	s.path = t.TempDir()
	s.must(os.CopyFS(s.path, os.DirFS("testdata/1.2.0")))
	s.catalog = map[string][]byte{
		"\x01\x00\x00\x00\x00\x00\x00\x00\x01": []byte("\xe3\xb3\xee\xc1\x0b\x01\x00\x3c\x01\x3c"),
		"\x02\x00\x02":                         {30, 0},
		"\x02\x00\x04":                         {0, 0},
	}
	s.must(s.open())
	s.checkAll()
	s.checkNames(25)
	if size, err := s.verify(); size != 11334 || err != nil {
		t.Errorf("verified %d bytes: %v", size, err)
	}
}

// Damage to the index or the Bloom filter of an open file never changes the rows of a read.
func TestDamagedIndex(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(slices.Repeat([]int{0, 1, 2, 3, 4, 5}, 15)...))
	f, sorted := s.set.files[0], slices.Sorted(maps.Keys(s.rows))
	failed := 0
	for at := int(f.bytes()) - f.table.IndexSize() - 12; at < int(f.bytes()); at++ {
		restore := s.overwrite(f, at, f.checker.Data()[at]^1<<(at%8))
		for i := range 14 {
			lo, hi, reverse := testName(i/2), afterName(testName(i/2)), i%2 == 1
			if i >= 12 {
				lo, hi = nil, nil
			}
			want := s.modelRows(sorted, lo, hi)
			if reverse {
				slices.Reverse(want)
			}
			got, err := read(s.set.NewIterator(nil, lo, hi, reverse))
			if isDamage(err) {
				failed++
				want = want[:min(len(got), len(want))]
			}
			if !slices.Equal(got, want) {
				t.Fatalf("byte %d, [%q, %q), reverse %t: got %d rows, want %d: %v", at, lo, hi, reverse, len(got), len(want), err)
			}
		}
		restore()
	}
	if failed == 0 {
		t.Error("no read failed")
	}
}

// Open verifies the index of each file, and leaves most blocks to reads and to Verify.
func TestOpenReadsOnlyTheIndex(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(slices.Repeat([]int{0, 1, 2, 3}, 400)...))
	f := s.set.files[0]
	restore := s.overwrite(f, int(f.bytes())-40, 0xff, 0xff)
	if err := s.open(); !isDamage(err) {
		t.Errorf("with a damaged index, Open returned %v", err)
	}
	restore()
	s.overwrite(f, blockBytes*3/2, 0xff)
	s.must(s.open())
	if _, err := s.verify(); !isDamage(err) {
		t.Errorf("with a damaged block, Verify returned %v", err)
	}
}

// An intact table under the name of another is damage too.
func TestOpenComparesRowsWithCatalog(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(1, 2))
	s.flush(s.replace(1))
	path := filepath.Join(s.path, s.set.files[0].name())
	s.must(errors.Join(os.Remove(path), os.WriteFile(path, s.set.files[1].checker.Data(), 0o600)))
	if err := s.open(); !isDamage(err) {
		t.Errorf("Open returned %v", err)
	}
}

func TestVerifyFollowsTheCatalog(t *testing.T) {
	s := newTestStore(t)
	s.fill(3)
	if size, err := s.verify(); size != s.set.Bytes() || err != nil {
		t.Errorf("verified %d of %d bytes: %v", size, s.set.Bytes(), err)
	}
	last := filepath.Join(s.path, s.set.files[2].name())
	s.must(os.Rename(last, last+".moved"))
	if _, err := s.verify(); !isDamage(err) {
		t.Errorf("without a listed file: %v", err)
	}
	s.must(os.Rename(last+".moved", last))
	for range Verify(s) {
		break // The pass must not continue.
	}
	for _, err := range Verify(s) {
		s.must(err) // The compaction removes the files that the pass has yet to read.
		s.edit(0, testSlots, Edit{Clear: true})
		s.compact()
	}
	if len(s.dir.inUse) > 0 {
		t.Errorf("the pass keeps %d files mapped", len(s.dir.inUse))
	}
}
