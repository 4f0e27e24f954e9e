package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/testutil/longtest"
)

// syncedNames holds the names that a directory had at its last sync. A power failure loses the files with other names.
type syncedNames struct{ files atomic.Pointer[[]os.DirEntry] }

// sync is an Options.Sync.
func (s *syncedNames) sync(f *os.File) error {
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		return err
	}
	files, err := os.ReadDir(f.Name())
	s.files.Store(&files)
	return err
}

// copyCrashed copies the directory of a log whose writer is paused, as a power failure would leave it. The
// maintainer may run: the watermark's name sorts last, so its first segment is valid for the copy.
func (s *syncedNames) copyCrashed(t testing.TB, from, to string) {
	check(t, os.MkdirAll(to, 0o700))
	for _, f := range *s.files.Load() {
		b, err := os.ReadFile(filepath.Join(from, f.Name()))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		check(t, err)
		check(t, os.WriteFile(filepath.Join(to, f.Name()), b, 0o600))
	}
}

// The negative control is a disk that ignores the syncs of the directory once the log is open.
func TestNewSegmentsSurviveAPowerFailure(t *testing.T) {
	const entries = 20
	for _, honest := range []bool{true, false} {
		var names syncedNames
		o := options(t.TempDir())
		o.SegmentBytes, o.Sync = 4<<10, names.sync
		l := open(t, o)
		var atOpen syncedNames
		atOpen.files.Store(names.files.Load())
		for i := uint64(1); i <= entries; i++ {
			check(t, l.Group(1).StoreLogs(run(i, i, 1, 1000)))
		}
		disk := &names
		if !honest {
			disk = &atOpen
		}
		crashed := t.TempDir()
		disk.copyCrashed(t, o.Dir, crashed)
		check(t, l.Close())

		var last uint64
		recovered, err := Open(options(crashed))
		if err == nil {
			last, err = recovered.Group(1).LastIndex()
			check(t, recovered.Close())
		}
		if whole := last == entries; whole != honest {
			t.Errorf("honest disk %v: recovered %d of %d entries, error %v", honest, last, entries, err)
		}
	}
}

func (m *model) clone() *model {
	c := *m
	c.logs, c.keys = slices.Clone(m.logs), maps.Clone(m.keys)
	return &c
}

// crash is a copy of the directory, taken between the write and the sync of a batch.
type crash struct {
	dir   string
	steps int // steps of the model that had returned
}

// crasher takes the copies and drops some sectors of each interrupted batch. It never reads the
// model, because the collector also writes batches while the test prepares its next step.
type crasher struct {
	t       *testing.T
	r       *rand.Rand
	to      string
	log     atomic.Pointer[Log]
	steps   atomic.Int64
	names   syncedNames
	crashes []crash // belongs to the writer until the log is closed
}

func (c *crasher) sync(f *os.File) error {
	l := c.log.Load()
	if l == nil || !isSegment(f) || f != l.current().f || c.r.Intn(8) != 0 {
		return c.names.sync(f)
	}
	dir := filepath.Join(c.to, fmt.Sprint(len(c.crashes)))
	c.crashes = append(c.crashes, crash{dir, int(c.steps.Load())})
	c.names.copyCrashed(c.t, l.o.Dir, dir)
	path := segmentPath(dir, l.current().number)
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	c.loseSectors(b, l.current().off)
	return os.WriteFile(path, b, 0o600)
}

// loseSectors puts zeros where sectors of the last frame did not reach the disk.
func (c *crasher) loseSectors(b []byte, off int64) {
	const sector = 512
	all := c.r.Intn(4)
	for at := off / sector * sector; at < int64(len(b)); at += sector {
		if all == 0 || all > 1 && c.r.Intn(2) == 0 {
			clear(b[max(at, off):min(at+sector, int64(len(b)))])
		}
	}
}

// reopen checks that the log in dir has the state before or after the interrupted step, and reports
// whether the step took effect. If write is set, it also checks that the log accepts writes.
func reopen(t *testing.T, dir string, before, after []*model, write bool) (applied bool) {
	o := options(dir)
	o.SegmentBytes = 4 << 10
	l := open(t, o)
	notBefore, notAfter := sameState(l, before), sameState(l, after)
	if notBefore != nil && notAfter != nil {
		t.Errorf("%s: neither before (%v) nor after (%v)", dir, notBefore, notAfter)
	}
	if write {
		check(t, l.Group(77).Set([]byte("k"), []byte("v")))
		check(t, l.RemoveGroup(77))
	}
	check(t, l.Close())
	return notBefore != nil
}

func sameState(l *Log, models []*model) error {
	for _, m := range models {
		if err := m.verify(l.Group(m.id)); err != nil {
			return err
		}
	}
	return nil
}

// No acknowledged write is lost, whichever part of the last batch is missing.
func TestCrashBetweenWriteAndSync(t *testing.T) {
	longtest.SkipIfShort(t)
	const steps = 800
	seed := time.Now().UnixNano()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewSource(seed))
	c := &crasher{t: t, r: rand.New(rand.NewSource(seed + 1)), to: t.TempDir()}
	o := options(t.TempDir())
	o.SegmentBytes, o.Sync = 4<<10, c.sync
	l := open(t, o)
	c.log.Store(l)
	var states [steps + 1][]*model // states[i] holds the groups after i steps
	for id := range uint32(3) {
		states[0] = append(states[0], &model{id: id, keys: map[string][]byte{}, term: 1})
	}
	for i := range steps {
		next, id := slices.Clone(states[i]), r.Intn(3)
		next[id] = next[id].clone()
		check(t, next[id].step(r, l))
		states[i+1] = next
		c.steps.Add(1)
	}
	check(t, l.Close())

	applied := 0
	for _, crash := range c.crashes {
		before, after := states[crash.steps], states[min(crash.steps+1, steps)]
		first := reopen(t, crash.dir, before, after, r.Intn(2) == 0)
		if reopen(t, crash.dir, before, after, true) != first {
			t.Errorf("%s: the second start recovered another state than the first", crash.dir)
		}
		if first {
			applied++
		}
	}
	if len(c.crashes) < 20 || applied == 0 || applied == len(c.crashes) {
		t.Fatalf("vacuous: the interrupted step took effect in %d of %d crashes", applied, len(c.crashes))
	}
}

// smallLog makes a cleanly closed log of some segments and returns its directory and the bounds of each frame by segment.
func smallLog(t testing.TB) (dir string, frames map[uint64][][2]int64) {
	dir = t.TempDir()
	o := options(dir)
	o.SegmentBytes = 4 << 10
	l := open(t, o)
	for i := uint64(1); i <= 30; i++ {
		check(t, l.Group(uint32(i%2)).StoreLogs(run(2*i, 2*i, i, 150)))
		check(t, l.Group(uint32(i%2)).DeleteRange(2*i, 2*i))
		check(t, l.Group(2).SetUint64([]byte("term"), i))
		check(t, l.Group(3).StoreLogs(run(i, i, i, 100)))
	}
	check(t, l.Close())
	return dir, framesOf(t, dir)
}

// longTail makes a cleanly closed log whose last frame has several sectors, so that a crash can tear it.
func longTail(t testing.TB) (dir string, seg uint64, last [2]int64) {
	dir = t.TempDir()
	l := open(t, options(dir))
	check(t, l.Group(3).StoreLogs(run(1, 29, 1, 100)))
	check(t, l.Group(3).StoreLogs(run(30, 30, 1, 3*sectorBytes)))
	check(t, l.Close())
	seg, last = lastFrame(framesOf(t, dir))
	return dir, seg, last
}

func framesOf(t testing.TB, dir string) map[uint64][][2]int64 {
	frames := map[uint64][][2]int64{}
	numbers, _, err := list(dir)
	check(t, err)
	for _, n := range numbers {
		b, err := os.ReadFile(segmentPath(dir, n))
		check(t, err)
		h, err := decodeSegmentHeader(b)
		check(t, err)
		for off := int64(segmentHeaderBytes); ; {
			f, err := decodeFrame(b[off:], h.seed())
			if err != nil {
				break
			}
			end := off + frameHeaderBytes + int64(f.body)
			frames[n] = append(frames[n], [2]int64{off, end})
			off = end
		}
	}
	return frames
}

func lastFrame(frames map[uint64][][2]int64) (seg uint64, bounds [2]int64) {
	seg = slices.Max(slices.Collect(maps.Keys(frames)))
	return seg, frames[seg][len(frames[seg])-1]
}

// reset makes dir a copy of a directory.
func reset(t testing.TB, from, dir string) {
	check(t, os.RemoveAll(dir))
	copyDir(t, from, dir)
}

func setMark(t testing.TB, dir string, change func(*watermark)) {
	m, err := openWatermark(Options{Dir: dir, Sync: noSync})
	check(t, err)
	to := m.current
	change(&to)
	check(t, m.save(to))
	check(t, m.f.Close())
}

func dirBytes(t testing.TB, dir string) string {
	var all bytes.Buffer
	files, err := os.ReadDir(dir)
	check(t, err)
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(dir, f.Name()))
		check(t, err)
		fmt.Fprintf(&all, "%s %d %s", f.Name(), len(b), b)
	}
	return all.String()
}

// outcome opens the log and returns "corrupt", "lost", "newer" or "ok". A rejected log must be
// unchanged.
func outcome(t testing.TB, dir string) string {
	t.Helper()
	before := dirBytes(t, dir)
	o := options(dir)
	o.SegmentBytes = 4 << 10
	l, err := Open(o)
	if err == nil {
		check(t, l.Close())
		return "ok"
	}
	if dirBytes(t, dir) != before {
		t.Fatalf("%v, but files were changed", err)
	}
	var corrupt *CorruptError
	var lost *LostTailError
	switch {
	case errors.As(err, &corrupt):
		return "corrupt"
	case errors.As(err, &lost):
		return "lost"
	case errors.Is(err, ErrNewerFormat):
		return "newer"
	}
	t.Fatalf("unexpected error: %v", err)
	return ""
}

func flipBits(t testing.TB, path string, at int64, mask byte) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	check(t, err)
	b[0] ^= mask
	_, err = f.WriteAt(b[:], at)
	check(t, err)
}

func TestAnyFlipAfterCleanCloseIsDetected(t *testing.T) {
	longtest.SkipIfShort(t)
	from, frames := smallLog(t)
	if len(frames) < 2 {
		t.Fatalf("vacuous: %d segments", len(frames))
	}
	dir := filepath.Join(t.TempDir(), "d")
	copyDir(t, from, dir)
	flip := func(name string, at int64) {
		path := filepath.Join(dir, name)
		flipBits(t, path, at, 1<<(at%8))
		if got := outcome(t, dir); got == "ok" {
			t.Fatalf("%s byte %d: not detected", name, at)
		}
		flipBits(t, path, at, 1<<(at%8))
	}
	for at := range int64(watermarkBytes) {
		flip(watermarkName, at)
	}
	lastSeg, last := lastFrame(frames)
	for n, fs := range frames {
		end := min(fs[len(fs)-1][1]+20, 4<<10)
		for at := int64(0); at < end; at++ {
			if at < segmentHeaderBytes || at%17 == 0 || n == lastSeg && at >= last[0] {
				flip(filepath.Base(segmentPath(dir, n)), at)
			}
		}
	}
}

// The watermark does not cover the last batch, but all of its sectors were written.
func TestBitFlipAboveWatermark(t *testing.T) {
	longtest.SkipIfShort(t)
	from, frames := smallLog(t)
	setMark(t, from, func(m *watermark) { m.clean, m.seq = false, m.seq-1 })
	dir := filepath.Join(t.TempDir(), "d")
	copyDir(t, from, dir)
	for n, fs := range frames {
		for at := fs[0][0]; at < fs[len(fs)-1][1]; at += 13 {
			path := segmentPath(dir, n)
			flipBits(t, path, at, 0x10)
			if got := outcome(t, dir); got != "corrupt" {
				t.Fatalf("segment %d byte %d: %s", n, at, got)
			}
			flipBits(t, path, at, 0x10)
		}
	}
}

func TestTruncatedOrZeroedTail(t *testing.T) {
	longtest.SkipIfShort(t)
	from, seg, last := longTail(t)
	unmarked := filepath.Join(t.TempDir(), "unmarked")
	copyDir(t, from, unmarked)
	setMark(t, unmarked, func(m *watermark) { m.clean, m.seq = false, m.seq-1 })
	dir := filepath.Join(t.TempDir(), "d")
	path := segmentPath(dir, seg)
	for at := last[0]; at < last[1]; at++ {
		torn := at == last[0] || at%sectorBytes == 0 // a crash can leave this
		if !torn && at%29 != 0 {
			continue
		}
		for _, src := range []string{from, unmarked} {
			reset(t, src, dir)
			check(t, os.Truncate(path, at))
			if got := outcome(t, dir); got != "corrupt" {
				t.Fatalf("truncated at %d: %s", at, got)
			}
			reset(t, src, dir)
			b, err := os.ReadFile(path)
			check(t, err)
			clear(b[at:])
			check(t, os.WriteFile(path, b, 0o600))
			got := outcome(t, dir)
			if src == unmarked && torn && got != "ok" || src == from && at == last[0] && got != "lost" || src == from && got == "ok" {
				t.Fatalf("zero from %d of %v, marked %v: %s", at, last, src == from, got)
			}
		}
	}
}

func TestTornTailIsCutAndItsSequenceNotUsedAgain(t *testing.T) {
	dir, seg, last := longTail(t)
	var before watermark
	setMark(t, dir, func(m *watermark) { m.clean, m.seq = false, m.seq-1; before = *m })
	b, err := os.ReadFile(segmentPath(dir, seg))
	check(t, err)
	clear(b[last[1]-sectorBytes : last[1]])
	check(t, os.WriteFile(segmentPath(dir, seg), b, 0o600))
	l := open(t, options(dir))
	wantBounds(t, l.Group(3), 1, 29)
	check(t, l.Group(3).StoreLogs(run(30, 30, 31, 100)))
	if s := l.Stats().Sequence; s < before.seq+2 {
		t.Fatalf("batch %d again", s)
	}
	check(t, l.Close())
	if got := outcome(t, dir); got != "ok" {
		t.Fatal(got)
	}
}

func TestMissingFiles(t *testing.T) {
	from, frames := smallLog(t)
	dir := filepath.Join(t.TempDir(), "d")
	for n := range frames {
		reset(t, from, dir)
		check(t, os.Remove(segmentPath(dir, n)))
		if got := outcome(t, dir); got == "ok" {
			t.Errorf("without segment %d: %s", n, got)
		}
	}
	reset(t, from, dir)
	check(t, os.Remove(filepath.Join(dir, watermarkName)))
	if got := outcome(t, dir); got != "corrupt" {
		t.Errorf("without the watermark: %s", got)
	}
	reset(t, from, dir)
	numbers, _, _ := list(dir)
	for _, n := range numbers {
		check(t, os.Remove(segmentPath(dir, n)))
	}
	if got := outcome(t, dir); got != "lost" {
		t.Errorf("without all segments: %s", got)
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	from, frames := smallLog(t)
	dir := filepath.Join(t.TempDir(), "d")
	seg, last := lastFrame(frames)
	change := func(path string, off int64, magic [8]byte) {
		b, err := os.ReadFile(path)
		check(t, err)
		h, _ := decodeSegmentHeader(b)
		if off > 0 {
			f, err := decodeFrame(b[off:], h.seed())
			check(t, err)
			f.put(b[off:], h.seed())
			le.PutUint32(b[off+4:], formatVersion+1)
			le.PutUint32(b[off+32:], crcOf(h.seed(), b[off:off+32]))
		} else {
			le.PutUint32(b[8:], formatVersion+1)
			le.PutUint32(b[60:], crcOf(0, b[:60]))
		}
		check(t, os.WriteFile(path, b, 0o600))
		if got := outcome(t, dir); got != "newer" {
			t.Errorf("%s at %d: %s", path, off, got)
		}
	}
	reset(t, from, dir)
	change(filepath.Join(dir, watermarkName), 0, watermarkMagic)
	reset(t, from, dir)
	change(segmentPath(dir, seg), 0, segmentMagic)
	reset(t, from, dir)
	change(segmentPath(dir, seg), last[0], segmentMagic)
}

func TestLeftoversAreRemoved(t *testing.T) {
	dir, _ := smallLog(t)
	check(t, os.WriteFile(segmentPath(dir, 99)+tempSuffix, []byte("x"), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, watermarkName+tempSuffix), []byte("x"), 0o600))
	check(t, open(t, options(dir)).Close())
	_, temps, err := list(dir)
	check(t, err)
	if len(temps) > 0 {
		t.Fatalf("left: %v", temps)
	}
}

// GetLog detects a record that is corrupted after Open, and stops the log.
func TestReadDetectsCorruption(t *testing.T) {
	dir, _ := smallLog(t)
	var faults int
	o := options(dir)
	o.OnFault = func(error) { faults++ }
	l := open(t, o)
	defer l.Close()
	s, ok := l.Group(3).find(15)
	if !ok {
		t.Fatal("no entry")
	}
	_, err := s.seg.f.WriteAt([]byte{0xff}, int64(s.off)+recordHeaderBytes+entryHeaderBytes+3)
	check(t, err)
	var out raft.Log
	err = l.Group(3).GetLog(15, &out)
	var corrupt *CorruptError
	if !errors.As(err, &corrupt) || corrupt.Segment != s.seg.number || !errors.Is(err, ErrFailed) || faults != 1 {
		t.Fatalf("%v, %d faults", err, faults)
	}
}

func crcOf(seed uint32, b []byte) uint32 { return crc32.Update(seed, castagnoli, b) }

// addFrame appends a batch to a closed log and advances the watermark to it.
func addFrame(t testing.TB, dir string, b *batch) {
	seg, last := lastFrame(framesOf(t, dir))
	f, err := os.OpenFile(segmentPath(dir, seg), os.O_RDWR, 0)
	check(t, err)
	defer f.Close()
	s, err := readHeader(f, seg)
	check(t, err)
	setMark(t, dir, func(m *watermark) {
		h := frame{seq: m.seq + 1, prev: m.seq, body: uint32(len(b.buf) - frameHeaderBytes), records: uint32(len(b.refs))}
		h.put(b.buf, s.seed)
		m.seq++
	})
	_, err = f.WriteAt(b.buf, last[1])
	check(t, err)
}

// Open rejects valid frames that violate invariant 4.
func TestImpossibleRecords(t *testing.T) {
	g := &Group{id: 3}
	for name, c := range map[string]struct {
		fill func(*batch)
		want string
	}{
		"copy of what is there": {func(b *batch) { b.addCopy(g, entry(10, 10, 5)) }, "ok"},
		"deletions of nothing":  {func(b *batch) { b.addDelete(g, kindDeleteSuffix, 99); b.addDelete(g, kindDeletePrefix, 0) }, "ok"},
		"entry again":           {func(b *batch) { b.addEntries(g, run(10, 10, 10, 5), nil) }, "corrupt"},
		"copy with other term":  {func(b *batch) { b.addCopy(g, entry(10, 11, 5)) }, "corrupt"},
		"hole above":            {func(b *batch) { b.addCopy(g, entry(32, 1, 5)) }, "corrupt"},
		"far above":             {func(b *batch) { b.addCopy(g, entry(1<<60, 1, 5)) }, "corrupt"},
		"hole below":            {func(b *batch) { b.addDelete(g, kindDeletePrefix, 5); b.addCopy(g, entry(3, 3, 5)) }, "corrupt"},
		"index 0":               {func(b *batch) { b.addCopy(g, entry(0, 3, 5)) }, "corrupt"},
	} {
		dir, _ := smallLog(t)
		b := newBatch(buffers{})
		c.fill(b)
		addFrame(t, dir, b)
		if got := outcome(t, dir); got != c.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// Only one batch is ever in flight, so bytes after a torn frame are corruption.
func TestBytesAfterTornFrame(t *testing.T) {
	from, seg, last := longTail(t)
	setMark(t, from, func(m *watermark) { m.clean, m.seq = false, m.seq-1 })
	b, err := os.ReadFile(segmentPath(from, seg))
	check(t, err)
	clear(b[last[1]-2*sectorBytes : last[1]])
	check(t, os.WriteFile(segmentPath(from, seg), b, 0o600))
	dir := filepath.Join(t.TempDir(), "d")
	for at, want := range map[int64]string{last[1] - 1: "ok", last[1] + 5: "corrupt", 64<<10 - 1: "corrupt"} {
		reset(t, from, dir)
		flipBits(t, segmentPath(dir, seg), at, 0x40)
		if got := outcome(t, dir); got != want {
			t.Errorf("byte %d behind a frame %v: %s", at, last, got)
		}
	}
}
