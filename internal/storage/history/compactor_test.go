package history

import (
	"errors"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"kahuna/internal/op"
)

// Samples only estimate. A file whose samples are all hidden may still have a visible row.
func TestFileIsDeletedOnlyWithoutVisibleRows(t *testing.T) {
	s := newTestStore(t)
	s.onRoom = func() bool { return false } // Nothing can be rewritten.
	s.flush(s.replace(append(slices.Repeat([]int{0, 2, 4}, 50), 2)...))
	s.edit(0, testSlots, Edit{Floor: s.now - 1})
	s.set.Measure(s.floors, func(op.Timestamp, int64) { t.Fatal("the visible row is a sample") })
	s.compact()
	s.checkAll()
	if len(s.rows) != 1 || s.filesOnDisk() != 1 {
		t.Fatalf("%d visible rows are in %d files", len(s.rows), s.filesOnDisk())
	}
	restore := s.overwrite(s.set.files[0], 10, 0xff)
	if _, err := s.compactor.Compact(); !isDamage(err) || s.filesOnDisk() != 1 {
		t.Errorf("an unreadable file is taken for an empty one: %v", err)
	}
	restore()
	s.edit(0, testSlots, Edit{Floor: s.now})
	s.compact()
	if s.filesOnDisk() != 0 || s.compactor.Deleted() != 151 {
		t.Errorf("%d files are left, and %d rows were deleted", s.filesOnDisk(), s.compactor.Deleted())
	}
}

// One commit deletes a bounded number of files. A step within a long merge leaves the merge's level alone.
func TestLimitsOfFindGarbage(t *testing.T) {
	s := newTestStore(t)
	s.flush(s.replace(0))
	s.edit(0, testSlots, Edit{Floor: s.now})
	set := &Set{files: slices.Repeat(s.set.files, runFilesMax+1)}
	for below, want := range []int{0, runFilesMax} {
		if g, err := findGarbage(set, s.floors, uint64(below)); len(g.dead) != want || err != nil {
			t.Errorf("below level %d: %d dead files, want %d: %v", below, len(g.dead), want, err)
		}
	}
}

// A merge takes the ID of its newest input. With an older one, an earlier Clear would hide the rows that
// were written after it. With a new one, a Clear during the merge would not hide the output.
func TestMergeAndClear(t *testing.T) {
	s := newTestStore(t)
	s.compactor.fileBytes = 1 << 20
	s.fill(mergeRuns / 2)
	s.edit(0, 1, Edit{Clear: true})
	s.fill(mergeRuns / 2)
	s.onClaim = func() { s.edit(1, 2, Edit{Clear: true}) }
	if worked, err := s.compactor.Compact(); !worked || err != nil || len(s.set.runs) != 1 || s.set.runs[0].level != 1 {
		t.Fatalf("the step left %d runs: %v", len(s.set.runs), err)
	}
	s.checkAll()
	s.must(s.open())
	s.checkAll()
}

// mergeIntoFiles merges the runs of a store, whatever their size, into one run of small files.
func (s *testStore) mergeIntoFiles() (Change, error) {
	s.compactor.fileBytes = 2 * blockBytes
	return s.compactor.rewrite(s.set.runs, s.floors, 1)
}

func TestFilesGrowWithTheHistory(t *testing.T) {
	files := func(fileBytesMax int64) int {
		s := newTestStore(t)
		s.fill(4)
		s.set.bytes <<= 10
		s.compactor.fileBytesMax = fileBytesMax
		change, err := s.mergeIntoFiles()
		s.must(errors.Join(err, s.compactor.commit(change)))
		return len(s.set.files)
	}
	if limited, grown := files(2*blockBytes), files(1<<20); limited < 3 || grown != 1 {
		t.Errorf("the merge wrote %d files at the size limit, and %d below it", limited, grown)
	}
}

func TestRunOfSeveralFiles(t *testing.T) {
	s := newTestStore(t)
	s.fill(4)
	change, err := s.mergeIntoFiles()
	s.must(errors.Join(err, s.compactor.commit(change)))
	if len(s.set.runs) != 1 || len(s.set.files) < 3 || s.filesOnDisk() != len(s.set.files) {
		t.Fatalf("%d runs have %d files, and %d exist", len(s.set.runs), len(s.set.files), s.filesOnDisk())
	}
	s.must(s.open())
	s.checkNames(45)
	sorted := slices.Sorted(maps.Keys(s.rows))
	for _, f := range s.set.files {
		for _, key := range [][]byte{f.table.Smallest(), f.table.Biggest()} {
			for _, bound := range [][]byte{key, slices.Concat(key, []byte{0}), key[:len(key)-timestampBytes]} {
				s.check(sorted, bound, nil, false)
				s.check(sorted, nil, bound, true)
			}
		}
	}
}

// A merge that cannot finish removes its output and keeps its input.
func TestInterruptedMerge(t *testing.T) {
	for name, interrupt := range map[string]func(*testStore){
		"no room": func(s *testStore) { s.onRoom = func() bool { return false } },
		"closing": func(s *testStore) { s.errs = []error{os.ErrClosed} },
	} {
		s := newTestStore(t)
		s.fill(4)
		claims := 0
		s.onClaim = func() {
			if claims++; claims == 2 {
				interrupt(s)
			}
		}
		if change, err := s.mergeIntoFiles(); err == nil || !change.Empty() || s.filesOnDisk() != 4 || len(s.dir.inUse) != 4 {
			t.Errorf("%s: %d files exist and %d are mapped: %v", name, s.filesOnDisk(), len(s.dir.inUse), err)
		}
		s.checkAll()
	}
}

// A full disk postpones a compaction. Any other error is fatal, and so is returned.
func TestStepOnFullDisk(t *testing.T) {
	s := newTestStore(t)
	s.fill(1)
	s.edit(0, testSlots, Edit{Floor: 30})
	for cause, want := range map[error]error{errNoRoom: nil, syscall.ENOSPC: nil, syscall.EDQUOT: nil, syscall.EIO: syscall.EIO} {
		s.errs = []error{cause}
		if worked, err := s.compactor.Compact(); worked || !errors.Is(err, want) {
			t.Errorf("after %v: worked is %t: %v", cause, worked, err)
		}
	}
}

// A file stays until the catalog without it is durable.
func TestFailedCommitKeepsFiles(t *testing.T) {
	s := newTestStore(t)
	s.fill(1)
	s.edit(0, testSlots, Edit{Clear: true})
	s.commitErr = syscall.EIO
	if _, err := s.compactor.Compact(); !errors.Is(err, syscall.EIO) || s.filesOnDisk() != 1 {
		t.Errorf("%d files are left: %v", s.filesOnDisk(), err)
	}
}

func TestShareOfGarbage(t *testing.T) {
	s := newTestStore(t)
	for low, least := range map[bool]int64{false: 1600 / garbageShare, true: 1600 / lowDiskGarbageShare} {
		s.lowDisk = low
		if s.compactor.exceedsShare(least-1, 1600) || !s.compactor.exceedsShare(least, 1600) {
			t.Errorf("low disk %t: a rewrite should start at %d of 1600 bytes", low, least)
		}
	}
}

// sizedRuns returns n runs that have only a level, a size and a number of files.
func sizedRuns(n int, level uint64, bytes int64, files int) []*run {
	return slices.Repeat([]*run{{level: level, bytes: bytes, files: make([]*file, files)}}, n)
}

func TestMergeable(t *testing.T) {
	for name, c := range map[string]struct {
		runs []*run
		want int
	}{
		"enough small runs":          {sizedRuns(mergeRuns+1, 0, 1, 1), mergeRuns},
		"too few small runs":         {sizedRuns(mergeRuns-1, 0, 1, 1), 0},
		"two levels":                 {append(sizedRuns(mergeRuns-1, 1, 1, 1), sizedRuns(1, 0, 1, 1)...), 0},
		"the fewest within the size": {sizedRuns(mergeRuns, 0, 100/mergeRunsMin, 1), mergeRunsMin},
		"too large":                  {sizedRuns(mergeRuns, 0, 100/mergeRunsMin+1, 1), 0},
		"the most files":             {sizedRuns(mergeRuns, 0, 1, runFilesMax/5), 5},
	} {
		if runs, bytes := mergeable(c.runs, 100); len(runs) != c.want || bytes != int64(c.want)*c.runs[0].bytes {
			t.Errorf("%s: %d runs with %d bytes, want %d runs", name, len(runs), bytes, c.want)
		}
	}
}

// crampedStore has room for files up to a size, and records the sizes for which it was asked.
type crampedStore struct {
	Store
	room, spareRoom int64
	asked           []int64
}

func (s *crampedStore) HasRoom(n int64) bool {
	s.asked = append(s.asked, n)
	return n <= s.room
}

func (s *crampedStore) HasSpareRoom(n int64) bool {
	s.asked = append(s.asked, -n)
	return n <= s.spareRoom
}

func TestPickMerge(t *testing.T) {
	const fileBytes, small = 64 * mergeRuns * smallMergeShare, 64 * mergeRuns
	for name, c := range map[string]struct {
		sizes           []int64 // of the runs of each level, from the highest down
		total           int64
		below           uint64
		room, spareRoom int64
		picked          int64   // the size of the chosen runs
		asked           []int64 // negative for spare room
	}{
		"a large merge needs spare room": {[]int64{65}, 0, 9, 0, 2 * small, 65, []int64{-65 * mergeRuns}},
		"a small merge needs only room":  {[]int64{64}, 0, 9, small, 0, 64, []int64{small}},
		"small after a large refusal":    {[]int64{66, 65, 64}, 0, 9, small, 0, 64, []int64{-66 * mergeRuns, small}},
		"under half after a refusal":     {[]int64{64, 32, 31}, 0, 9, small / 2, 0, 31, []int64{small, 31 * mergeRuns}},
		"only the levels below":          {[]int64{2, 1}, 0, 1, small, 0, 1, []int64{mergeRuns}},
		"at most a share of the history": {[]int64{fileBytes}, mergeRunsMin*fileBytes*runShare - 1, 9, 0, math.MaxInt64, 0, nil},
		"exactly a share of the history": {[]int64{fileBytes}, mergeRunsMin * fileBytes * runShare, 9, 0, math.MaxInt64, fileBytes, []int64{-mergeRunsMin * fileBytes}},
	} {
		set, store := &Set{bytes: c.total}, &crampedStore{room: c.room, spareRoom: c.spareRoom}
		for i, size := range c.sizes {
			set.runs = append(set.runs, sizedRuns(mergeRuns, uint64(len(c.sizes)-1-i), size, 1)...)
		}
		var picked int64
		if runs := NewCompactor(store, nil, fileBytes, fileBytes).pickMerge(set, c.below); len(runs) > 0 {
			picked = runs[0].bytes
		}
		if picked != c.picked || !slices.Equal(store.asked, c.asked) {
			t.Errorf("%s: picked runs of %d bytes after asking for %v, want %d and %v", name, picked, store.asked, c.picked, c.asked)
		}
	}
}

// Estimates rest on evenly spaced samples, also in a file of few blocks.
func TestMeasure(t *testing.T) {
	for _, rows := range []int{samplesPerFile, 2 * samplesPerFile} {
		s := newTestStore(t)
		s.flush(s.replace(slices.Repeat([]int{0}, rows)...))
		s.edit(0, testSlots, Edit{Floor: s.now / 2})
		var visible int64
		s.set.Measure(s.floors, func(_ op.Timestamp, bytes int64) { visible += bytes })
		samples := len(s.set.files[0].samples)
		if share := 100 * visible / s.set.Bytes(); share < 35 || share > 65 || samples < samplesPerFile*3/4 || samples > samplesPerFile {
			t.Errorf("%d rows: %d samples estimate that %d%% are visible", rows, samples, share)
		}
	}
}

func TestOpenLeavesOtherFiles(t *testing.T) {
	s := newTestStore(t)
	other := filepath.Join(s.path, "00000001-00000002.hist.copy")
	s.must(os.WriteFile(other, nil, 0o600))
	s.must(s.open())
	_, err := os.Stat(other)
	s.must(err)
}

// Building a file costs CPU and memory, so a rewrite does not begin without room for it.
func TestNoRewriteWithoutRoom(t *testing.T) {
	s := newTestStore(t)
	s.fill(1)
	s.edit(0, testSlots, Edit{Floor: 30})
	s.onRoom = func() bool { return false }
	s.onClaim = func() { t.Error("a file was built") }
	s.compact()
}
