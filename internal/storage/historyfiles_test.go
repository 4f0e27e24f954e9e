package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage/history"
)

// filedWorkload also keeps a history. A few thousand batches flush, merge and delete its files.
var filedWorkload = workload{keys: 400, valueBytes: 120, filed: true}

// Batch n files a version that lasts from n to n+filedNames, under one of filedNames names. Every
// dropEvery batches it drops what was replaced filedKept batches ago.
const (
	filedNames = 10
	dropEvery  = 200
	filedKept  = 1500
)

func filedName(n uint64) op.Name { return op.Key(fmt.Append(nil, "name", n%filedNames)) }

func filedVersion(n uint64) (key, value []byte) {
	return FiledVersion(filedName(n), op.Timestamp(n), op.Timestamp(n+filedNames), bytes.Repeat(number(n), 100))
}

// filedFloor returns the timestamp up to which the first n batches drop the history.
func filedFloor(n uint64) uint64 { return max(n-n%dropEvery, filedKept) - filedKept }

func writeFiled(b *Batch, n uint64) {
	b.Set(filedVersion(n))
	if n%dropEvery == 0 {
		b.DropHistory(op.Position{}, op.Position{}, op.Timestamp(filedFloor(n)))
	}
}

type keyReader interface {
	Get(key []byte) ([]byte, bool, error)
	Scan(lo, hi []byte, reverse, keysOnly bool, fn scanFunc) error
	FiledAt(key []byte) ([]byte, error)
}

// checkFiled returns an error unless r has exactly the history of the first n batches.
func checkFiled(r keyReader, n uint64) error {
	first := max(filedFloor(n), filedNames) - filedNames + 1
	var rows uint64
	var last []byte
	err := r.Scan(historyPrefix, PrefixEnd(nil, historyPrefix), false, false, func(key, value []byte) (bool, error) {
		_, ts, err := ParseHistory(key)
		wantKey, want := filedVersion(uint64(ts))
		if uint64(ts) < first || uint64(ts) > n || !bytes.Equal(key, wantKey) || !bytes.Equal(value, want) || bytes.Compare(key, last) <= 0 {
			return false, &wrongError{fmt.Sprintf("at batch %d: the version of batch %d is wrong or out of place", n, ts)}
		}
		rows, last = rows+1, wantKey
		return true, err
	})
	if err == nil && rows != n+1-first {
		err = &wrongError{fmt.Sprintf("at batch %d: %d versions, wanted %d", n, rows, n+1-first)}
	}
	for _, i := range []uint64{first - 1, first, (first + n) / 2, n, n + 1} {
		if err != nil {
			break
		}
		key, want := filedVersion(i)
		var value []byte
		value, _, err = r.Get(key)
		if err == nil && i%2 == 0 {
			value, err = r.FiledAt(AppendHistory(nil, filedName(i), op.Timestamp(i+filedNames-1)))
		}
		if exists := i >= first && i <= n; err == nil && bytes.Equal(value, want) != exists {
			err = &wrongError{fmt.Sprintf("at batch %d: reading the version of batch %d gives %d bytes", n, i, len(value))}
		}
	}
	return err
}

func commitFiled(t *testing.T, s *Store, from, to uint64) {
	t.Helper()
	for n := from; n <= to; n++ {
		must(t, filedWorkload.commit(s, n))
	}
}

func requireFiled(t *testing.T, s *Store, want uint64) {
	t.Helper()
	if n, err := filedWorkload.check(s); n != want || err != nil {
		t.Fatalf("at batch %d, want %d: %v", n, want, err)
	}
}

func historyFilesIn(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"+history.Suffix))
	must(t, err)
	return names
}

// filedDir returns the directory of a closed store with 300 batches, none of which drops a version.
func filedDir(t *testing.T) string {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	commitFiled(t, s, 1, 300)
	must(t, s.Close())
	return dir
}

// After kill -9 or a power cut, the files hold the history of exactly the batches in the store.
func TestCrashLeavesHistoryOfPrefix(t *testing.T) {
	longtest.SkipIfShort(t)
	dir, rnd := disktest.Dir(t), rand.New(rand.NewPCG(3, 4))
	o := testOptions(dir)
	var floor uint64
	for i := range longtest.Pick(3, 10) {
		p := runChild(t, dir, o.BootID, 1+rnd.Uint64N(2000), []uint64{0, 50, 700}[i%3], "STORAGE_TEST_FILED=1")
		if i%2 == 1 {
			loseUnsynced(t, dir, rnd)
			o.BootID += "-after"
		}
		s := mustOpen(t, o)
		n, err := filedWorkload.check(s)
		if err != nil || n < max(floor, p.checkpointed) || n > p.committed+1 {
			t.Fatalf("crash %d: at batch %d of %d, %d was durable: %v", i, n, p.committed, max(floor, p.checkpointed), err)
		}
		floor = n
		must(t, s.Close())
	}
}

// The owner takes no checkpoint here, so only the compactor's own protect the files that it removes.
func TestPowerCutAfterHistoryCompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		defer s.Close()
		commitFiled(t, s, 1, 100)
		must(t, s.Checkpoint(nil))
		early := s.Snapshot()
		defer early.Close()
		first := historyFilesIn(t, dir)[0]
		for n := uint64(500); n <= 3000; n += 500 {
			commitFiled(t, s, max(n-499, 101), n)
			synctest.Wait()
			o := testOptions(copyDir(t, dir))
			o.BootID = "boot-2"
			cut := mustOpen(t, o)
			if at, err := filedWorkload.check(cut); at < 100 || err != nil {
				t.Errorf("after %d batches, the cut leaves %d: %v", n, at, err)
			}
			must(t, cut.Close())
		}
		requireFiled(t, s, 3000)
		if _, err := os.Stat(first); err == nil || s.FiledDeleted() == 0 {
			t.Errorf("%d versions were deleted, and the first file gives %v", s.FiledDeleted(), err)
		}
		must(t, checkFiled(early, 100))
		if checkFiled(early, 99) == nil || checkFiled(early, 101) == nil {
			t.Error("the check accepts the history of another batch")
		}
	})
}

func TestDamagedHistoryFile(t *testing.T) {
	dir, rnd := filedDir(t), rand.New(rand.NewPCG(5, 6))
	name := filepath.Base(historyFilesIn(t, dir)[1])
	requireRefused := func(t *testing.T, err error) {
		t.Helper()
		if damage, ok := errors.AsType[*DamagedError](err); !ok || damage.File != name {
			t.Errorf("the error is %v, want damage of %s", err, name)
		}
	}
	t.Run("flipped bit", func(t *testing.T) {
		for range 10 {
			flipped, _ := flip(t, dir, name, rnd)
			s, err := Open(testOptions(flipped))
			if err == nil {
				_, err = filedWorkload.check(s)
				_ = s.Close()
			}
			requireRefused(t, err)
		}
	})
	t.Run("truncated", func(t *testing.T) {
		for _, size := range []int64{0, 3, 6000} {
			to := copyDir(t, dir)
			must(t, os.Truncate(filepath.Join(to, name), size))
			_, err := Open(testOptions(to))
			requireRefused(t, err)
		}
	})
	t.Run("truncated while open", func(t *testing.T) {
		to := copyDir(t, dir)
		s := openTest(t, to)
		must(t, os.Truncate(filepath.Join(to, name), 6000))
		_, err := filedWorkload.check(s)
		requireRefused(t, err)
	})
	t.Run("missing", func(t *testing.T) {
		to := copyDir(t, dir)
		must(t, os.Remove(filepath.Join(to, name)))
		_, err := Open(testOptions(to))
		if damage, ok := errors.AsType[*DamagedError](err); !ok || damage.File != name {
			t.Fatalf("Open returned %v", err)
		}
		copySparse(t, filepath.Join(dir, name), filepath.Join(to, name))
		requireFiled(t, openTest(t, to), 300)
	})
	for how, read := range map[string]func(v *Snapshot) error{
		"scan while open": func(v *Snapshot) error { return checkFiled(v, 300) },
		"get while open": func(v *Snapshot) (err error) {
			for n, ok := uint64(1), true; n <= 300 && ok; n++ {
				key, _ := filedVersion(n)
				_, ok, err = v.Get(key)
			}
			return err
		},
	} {
		t.Run(how, func(t *testing.T) {
			to := copyDir(t, dir)
			s := openTest(t, to)
			damageInPlace(t, filepath.Join(to, name), 6000)
			v := s.Snapshot()
			defer v.Close()
			if _, ok := errors.AsType[*DamagedError](read(v)); !ok || readDamaged(to) == nil {
				t.Errorf("the fatal error is %v, and the directory records %v", s.FatalError(), readDamaged(to))
			}
		})
	}
}

// A flush waits for the space of its file and loses nothing. Expired files are deleted on a disk that
// has no room for a merge.
func TestHistoryOnFullDisk(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(100 * testMemTable)
		s := mustOpen(t, d.options())
		commitFiled(t, s, 1, 100)
		must(t, s.Checkpoint(nil))
		d.size.Store(d.used())
		files := len(historyFilesIn(t, d.dir))
		commitFiled(t, s, 101, 180)
		time.Sleep(5 * time.Second)
		if now := len(historyFilesIn(t, d.dir)); now != files {
			t.Errorf("%d files were written to a full disk", now-files)
		}
		requireFiled(t, s, 180)

		d.size.Store(8 * testMemTable)
		for n := uint64(200); n <= 1400; n += 50 {
			commitFiled(t, s, max(n-49, 181), n)
			must(t, s.Checkpoint(nil))
		}
		synctest.Wait()
		if len(historyFilesIn(t, d.dir)) < 25 {
			t.Error("files were merged without spare room")
		}
		crashed := mustOpen(t, testOptions(copyDir(t, d.dir)))
		requireFiled(t, crashed, 1400)
		must(t, crashed.Close())

		b := s.NewBatch()
		b.DropHistory(op.Position{}, op.Position{}, op.MaxTimestamp)
		must(t, b.Commit())
		time.Sleep(5 * time.Second)
		if left := historyFilesIn(t, d.dir); len(left) > 0 {
			t.Errorf("%d expired files are left", len(left))
		}
		d.size.Store(100 * testMemTable)
		must(t, s.Close())
	})
}

// Other work cannot claim the space of a history file that is still being written.
func TestHistoryFileClaimsItsSpace(t *testing.T) {
	const free, fileBytes = 100 * testMemTable, 60 * testMemTable
	o := testOptions(disktest.Dir(t))
	o.DiskFree = func() (uint64, error) { return free, nil }
	s := mustOpen(t, o)
	defer s.Close()
	requireRoom := func(when string, want bool) {
		t.Helper()
		if got := s.space.leavesMargin(fileBytes); got != want {
			t.Errorf("%s: room for other work is %t", when, got)
		}
	}
	must(t, s.space.writeFile("test", fileBytes, func() error {
		requireRoom("during a flush", false)
		return nil
	}))
	release, ok := s.history.Claim(fileBytes)
	if !ok {
		t.Fatal("the flush has kept its claim")
	}
	requireRoom("during a merge", false)
	release()
	requireRoom("afterwards", true)
}

// A backup scans the versions of one name after another. On one snapshot, each scan continues in the
// files where the last one stopped, instead of seeking in each of them.
func TestScansInNameOrderReuseCursors(t *testing.T) {
	const names, files = 200, 10
	s := openTest(t, disktest.Dir(t))
	var prefixes [][]byte
	for ts := range op.Timestamp(files) {
		b := s.NewBatch()
		prefixes = nil
		for i := range names {
			name := op.Key(fmt.Append(nil, "name", i))
			b.Set(FiledVersion(name, ts+1, ts+2, nil))
			prefixes = append(prefixes, AppendHistoryPrefix(nil, name))
		}
		must(t, b.Commit())
		must(t, s.Checkpoint(nil))
	}
	allocations := func() float64 {
		return testing.AllocsPerRun(1, func() {
			v := s.Snapshot()
			defer v.Close()
			rows := 0
			for _, prefix := range prefixes {
				must(t, v.Scan(prefix, PrefixEnd(nil, prefix), false, false, func(key, _ []byte) (bool, error) {
					rows++
					return bytes.HasPrefix(key, prefix), nil
				}))
			}
			if rows != names*files {
				t.Errorf("read %d versions, want %d", rows, names*files)
			}
		})
	}
	slices.SortFunc(prefixes, bytes.Compare)
	ascending := allocations()
	slices.Reverse(prefixes)
	// Every seek allocates at least an iterator and a block.
	if descending := allocations(); descending-ascending < 2*names*files {
		t.Errorf("%.0f allocations in ascending order, and %.0f in descending order", ascending, descending)
	}
}

// A batch sees its own DropHistory, wherever the versions are. Others see it after the commit.
func TestDropHistoryInBatch(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	commitFiled(t, s, 1, 1599)
	b := s.NewBatch()
	writeFiled(b, 1600)
	must(t, checkFiled(b, 1600))
	requireFiled(t, s, 1599)
	b.DropHistory(op.Position{}, op.Position{}, 1600+filedNames)
	for _, n := range []uint64{200, 1599, 1600} { // in a file, the write buffer and the batch
		key, _ := filedVersion(n)
		if _, ok, err := b.Get(key); ok || err != nil {
			t.Errorf("the version of batch %d is left: %v", n, err)
		}
	}
	must(t, b.Commit())
	if left := filedKeys(t, s); left != 0 {
		t.Errorf("%d versions are left", left)
	}
}

func filedKeys(t *testing.T, s *Store) (n int) {
	t.Helper()
	v := s.Snapshot()
	defer v.Close()
	must(t, v.Scan(nil, nil, true, true, func(key, _ []byte) (bool, error) {
		if isHistory(key) {
			n++
		}
		return true, nil
	}))
	return n
}

// ClearHistory deletes one range, which can then be loaded again with versions below its old floor.
func TestClearHistory(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	commitFiled(t, s, 1, 1610)
	all := filedKeys(t, s)
	name := filedName(3)
	must(t, s.ClearHistory(op.Position{Slot: name.Slot(), Name: name.Key}, op.Position{Slot: name.Slot() + 1}))
	b := s.NewBatch()
	b.Set(filedVersion(3))
	must(t, b.Commit())
	for range 2 {
		if got, want := filedKeys(t, s), all-all/filedNames+1; got != want {
			t.Errorf("%d versions are left, want %d", got, want)
		}
		must(t, s.Close())
		s = mustOpen(t, testOptions(dir))
	}
	must(t, s.Close())
}

// The format rises only when the store first needs the catalog, so that older builds can open it until then.
func TestFormatRisesWithHistoryFiles(t *testing.T) {
	for name, write := range map[string]func(*Batch){
		"version": func(b *Batch) { b.Set(filedVersion(1)) },
		"floor":   func(b *Batch) { b.DropHistory(op.Position{}, op.Position{}, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, disktest.Dir(t))
			requireFormat := func(want int) {
				t.Helper()
				must(t, s.Checkpoint(nil))
				if file, err := readFormat(s.dir); file != want || get(t, s, string(formatKey)) != string(rune(want)) {
					t.Errorf("the file has format %d and the key %q, want %d: %v", file, get(t, s, string(formatKey)), want, err)
				}
			}
			set(t, s, string(AppendHistory(nil, filedName(1), 7)), "an unfiled version")
			must(t, s.ClearHistory(op.Position{}, op.Position{}))
			requireFormat(baseFormat)
			b := s.NewBatch()
			write(b)
			must(t, b.Commit())
			requireFormat(historyFormat)
		})
	}
}

// The largest batch still fits in Badger together with the record of its file.
func TestLargestBatchWithFiledVersion(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	b := s.NewBatch()
	b.Set(FiledVersion(op.Key(nil), 1, op.MaxTimestamp, nil))
	b.Set([]byte("a"), make([]byte, s.limits.valueBytes))
	b.Set([]byte("b"), nil)
	b.Set([]byte("b"), []byte(strings.Repeat("v", s.MaxBatchBytes()-b.Bytes())))
	must(t, b.Commit())
	must(t, s.Checkpoint(nil))
}

// Sizes include the files.
func TestHistoryFilesAreCounted(t *testing.T) {
	s := openTest(t, filedDir(t))
	tree, err := s.treeBytes()
	must(t, err)
	size, err := s.Size()
	must(t, err)
	spans, err := s.Spans()
	must(t, err)
	var inSpans, measured int64
	for _, span := range spans {
		if isHistory(span.First) && isHistory(span.Last) {
			inSpans += span.Bytes
		}
	}
	v := s.Snapshot()
	defer v.Close()
	must(t, v.MeasureFiled(func(_ op.Timestamp, bytes int64) { measured += bytes }))
	for _, got := range []int64{size - tree, inSpans, measured} {
		if got < 300*800 || got > 300*900 {
			t.Errorf("got %d, %d and %d bytes for 300 versions of 800", size-tree, inSpans, measured)
		}
	}
}

// The compactor removes a file after Commit, so a power failure must not bring back its catalog record.
func TestCommitOfHistoryIsDurable(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		defer s.Close()
		for n := range uint64(2) {
			b := s.NewBatch()
			b.Set(filedVersion(n + 1))
			must(t, errors.Join(b.Commit(), s.Checkpoint(nil)))
		}
		b := s.NewBatch()
		b.DropHistory(op.Position{}, op.Position{}, 1+filedNames)
		must(t, b.Commit())
		synctest.Wait()
		if files, rows := len(historyFilesIn(t, dir)), filedKeys(t, cutPower(t, s)); files != 1 || rows != 1 {
			t.Errorf("%d files are left, with %d rows", files, rows)
		}
	})
}

// A compaction that meets damage stops the store.
func TestHistoryCompactionFailureIsFatal(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		defer s.Close()
		commitFiled(t, s, 1, 2)
		must(t, s.buffer.flush())
		damageInPlace(t, historyFilesIn(t, dir)[0], 10)
		must(t, s.ClearHistory(op.Position{}, op.Position{}))
		synctest.Wait()
		if !isDamage(s.FatalError()) {
			t.Errorf("the fatal error is %v", s.FatalError())
		}
	})
}

// Filed versions look the same in the write buffer and in files, to each kind of reader.
func TestReadersOfFiledVersions(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	name := func(text string) op.Name { return op.Key([]byte("{" + slotZeroTag() + "}" + text)) }
	b := s.NewBatch()
	for _, text := range []string{"a", "b", "c"} {
		b.Set(FiledVersion(name(text), 1, 2, []byte(text)))
	}
	b.Set(AppendHistory(nil, name("d"), 1), []byte("unfiled"))
	_, lookalike := FiledVersion(name("e"), 1, 2, nil)
	b.Set(AppendIntent(nil, op.Name{Space: op.SpaceKey, Key: []byte("e"), Sub: []byte("\x00\x0112345678")}), lookalike)
	b.DropHistory(op.Position{}, op.Position{Name: name("b").Key}, 2) // A bound in slot 0 is not the end.
	must(t, b.Commit())
	for range 2 {
		v := s.Snapshot()
		var got []string
		collect := func(_, value []byte) (bool, error) { got = append(got, string(TrimFiled(value))); return true, nil }
		end := PrefixEnd(nil, historyPrefix)
		must(t, errors.Join(v.Scan(historyPrefix, end, false, false, collect), v.Scan(historyPrefix, end, true, false, collect)))
		must(t, v.ScanUnfiled(historyPrefix, []byte{byte(KindIntent) + 1}, collect))
		if want := []string{"b", "c", "unfiled", "unfiled", "c", "b", "unfiled", ""}; !slices.Equal(got, want) {
			t.Errorf("the scans find %q, want %q", got, want)
		}
		for text, want := range map[string]string{"a": "", "b": "b", "d": ""} {
			if value, err := v.FiledAt(AppendHistory(nil, name(text), 1)); string(TrimFiled(value)) != want || err != nil {
				t.Errorf("the lookup of %s finds %q, want %q (%v)", text, value, want, err)
			}
		}
		shares := 0
		must(t, v.MeasureFiled(func(op.Timestamp, int64) { shares++ }))
		if shares != 2 {
			t.Errorf("%d versions are measured", shares)
		}
		v.Close()
		must(t, s.buffer.flush())
	}
}

// slotZeroTag returns a hash tag of slot 0.
func slotZeroTag() string {
	for i := 0; ; i++ {
		if tag := strconv.Itoa(i); op.Slot([]byte(tag)) == 0 {
			return tag
		}
	}
}
