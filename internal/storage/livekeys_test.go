package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"weak"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

func openIndexed(t *testing.T, dir string, change func(*Options)) *Store {
	o := testOptions(dir)
	o.Tombstone = testTombstone
	if change != nil {
		change(&o)
	}
	s := mustOpen(t, o)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func liveKey(prefix []byte, i int) []byte {
	return fmt.Appendf(slices.Clone(prefix), "%08x", uint32(i)*2654435761)
}

// writeLive is writeNames for each of livePrefixes.
func writeLive(t *testing.T, s *Store, from, to int, deleted op.Timestamp) {
	t.Helper()
	for i := from; i < to; i++ {
		b := s.NewBatch()
		for _, prefix := range livePrefixes {
			switch key := liveKey(prefix, i); {
			case deleted == 0:
				b.Set(key, nil)
			case deleted == collectedName || !hasTombstones(key):
				b.Delete(key)
			default:
				b.Set(key, number(uint64(deleted)))
			}
		}
		must(t, b.Commit())
	}
}

// checkLive compares scans with and without the index. It returns the keys that the former find, and the rows that they visit.
func checkLive(t *testing.T, snap *Snapshot, at op.Timestamp) (keys, rows int) {
	t.Helper()
	defer snap.Close()
	must(t, snap.CheckLiveIndex())
	for _, prefix := range livePrefixes {
		r := KeyRange{prefix, PrefixEnd(nil, prefix)}
		want, before := visible(t, snap, r, at, false), snap.s.RowsScanned()
		if got := visible(t, snap, r, at, true); !slices.Equal(got, want) {
			t.Fatalf("a scan of %q finds %d keys, want %d", prefix, len(got), len(want))
		}
		keys += len(want)
		rows += int(snap.s.RowsScanned() - before)
	}
	return keys, rows
}

func wantLive(t *testing.T, s *Store, each int) {
	t.Helper()
	if keys, rows := checkLive(t, s.Snapshot(), op.MaxTimestamp); keys != each*len(livePrefixes) || rows > 2*keys {
		t.Errorf("the scans find %d keys in %d rows, want %d under each prefix", keys, rows, each)
	}
}

func TestLiveIndexChangesNoResult(t *testing.T) {
	for _, bytesMax := range []int{1, 20 << 10, 1 << 20} {
		s := openIndexed(t, disktest.Dir(t), func(o *Options) { o.LiveIndexBytesMax = bytesMax })
		random := rand.New(rand.NewPCG(1, 2))
		for now := op.Timestamp(1); now < longtest.Pick[op.Timestamp](30, 100); now++ {
			earlier, from := s.Snapshot(), random.IntN(200)
			writeLive(t, s, from, from+random.IntN(100), []op.Timestamp{0, now, collectedName}[random.IntN(3)])
			if now%10 == 0 {
				must(t, s.buffer.flush())
				learn(t, s, Learning{KeyRange: KeyRange{[]byte("d"), []byte("e")}})
			}
			checkLive(t, earlier, op.MaxTimestamp)
			checkLive(t, s.Snapshot(), now-1)
			if s.LiveIndexBytes() > bytesMax {
				t.Fatalf("the index has %d bytes of %d", s.LiveIndexBytes(), bytesMax)
			}
		}
	}
}

func TestLiveIndexRecoversFromAnOverflow(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := openIndexed(t, dir, func(o *Options) { o.LiveIndexBytesMax = 20 << 10 })
		var holders KeyRange
		holders.Lo, holders.Hi = Bounds(KindCurrent, op.SpaceHold, op.Position{}, op.Position{})
		writeLive(t, s, 0, 1000, 0)
		if s.LiveIndexCovers(holders) {
			t.Error("the full index covers the holder records")
		}
		writeLive(t, s, 10, 1000, 1)
		synctest.Wait()
		if !s.LiveIndexCovers(holders) {
			t.Error("the index does not cover the remaining holder records")
		}
		wantLive(t, s, 10)
	})
}

func TestBatchSeesItsWriteBesideTheLiveIndex(t *testing.T) {
	b := openIndexed(t, disktest.Dir(t), nil).NewBatch()
	defer b.Discard()
	b.Set([]byte("intent"), nil)
	found := 0
	must(t, ScanLive(b, []byte("i"), []byte("j"), func(_, _ []byte) (bool, error) { found++; return true, nil }))
	if found != 1 {
		t.Errorf("the batch finds %d keys", found)
	}
}

func TestLiveIndexAfterARestart(t *testing.T) {
	const past = learnRows + 100
	dir := disktest.Dir(t)
	s := openIndexed(t, dir, func(o *Options) { o.MemTableBytes = 16 << 20 }) // No flush changes the files during a copy.
	writeLive(t, s, 100, past, 1)
	writeLive(t, s, 0, 10, 0)
	must(t, s.Checkpoint(nil))
	writeLive(t, s, 0, 2, 2)
	writeLive(t, s, 2, 4, collectedName)
	writeLive(t, s, 10, 30, 0)
	must(t, s.buffer.flush())
	writeLive(t, s, 4, 10, 3) // A crash loses these deletions.
	crashed := copyDir(t, dir)
	must(t, s.Close())
	last, err := os.ReadFile(filepath.Join(dir, liveIndexFile))
	must(t, err)
	replaceFile := func(content []byte) func(*testing.T, *Options) {
		return func(t *testing.T, o *Options) {
			must(t, os.WriteFile(filepath.Join(o.Dir, liveIndexFile), content, 0o600))
		}
	}
	for name, x := range map[string]struct {
		dir     string
		prepare func(*testing.T, *Options)
		live    int
		rebuilt bool
	}{
		"clean":         {dir, func(*testing.T, *Options) {}, 20, false},
		"crash":         {crashed, func(*testing.T, *Options) {}, 26, false},
		"power failure": {crashed, func(_ *testing.T, o *Options) { o.BootID = "boot-2" }, 10, false},
		"earlier build": {dir, func(t *testing.T, o *Options) {
			old := mustOpen(t, testOptions(o.Dir))
			writeLive(t, old, 30, 40, 0)
			must(t, old.Close())
		}, 30, false},
		"damaged file": {dir, replaceFile(last[1:]), 20, true},
		"later file":   {crashed, replaceFile(last), 26, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyDir(t, x.dir)
			synctest.Test(t, func(t *testing.T) {
				s := openIndexed(t, dir, func(o *Options) { x.prepare(t, o) })
				synctest.Wait()
				if rows := s.RowsScanned(); (rows > past) != x.rebuilt {
					t.Errorf("the start has read %d rows", rows)
				}
				wantLive(t, s, x.live)
			})
		})
	}
}

// A checkpoint can flush a commit that follows its view of the index. The next start must add the keys of that commit.
func TestLiveIndexKeepsACommitDuringACheckpoint(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := openIndexed(t, dir, nil)
		synctest.Wait()
		done := make(chan error)
		resume := holdFlush(t, s) // The second and third write wait behind the first, and then share one flush.
		writeLive(t, s, 0, 1, 0)
		go func() { done <- s.buffer.flush() }()
		synctest.Wait()
		writeLive(t, s, 1, 2, 0)
		go func() { done <- s.Checkpoint(nil) }()
		synctest.Wait()
		writeLive(t, s, 2, 3, 0)
		resume()
		must(t, errors.Join(<-done, <-done))

		crashed := copyDir(t, dir)
		_, err := os.Stat(filepath.Join(crashed, liveIndexFile))
		must(t, err)
		wantLive(t, openIndexed(t, crashed, nil), 3)
	})
}

func TestCheckLiveIndexFindsDifferences(t *testing.T) {
	for i, live := range []bool{false, true} {
		s := openIndexed(t, disktest.Dir(t), nil)
		writeLive(t, s, 0, 1, 0)
		s.buffer.mu.Lock()
		s.buffer.live.index.Set(liveKey(livePrefixes[0], i), live)
		s.buffer.mu.Unlock()
		snap := s.Snapshot()
		if snap.CheckLiveIndex() == nil {
			t.Errorf("a key that is wrongly marked as live=%t passes", live)
		}
		snap.Close()
	}
}

func TestScanLiveLearnsTheMarkersOfTheExpiryIndex(t *testing.T) {
	dir := disktest.Dir(t)
	s := openIndexed(t, dir, nil)
	entry := func(i int) []byte { return AppendExpiry(nil, op.Timestamp(i), numberedName(i)) }
	scan := func() (found int, rows uint64) {
		snap, before := s.Snapshot(), s.RowsScanned()
		defer snap.Close()
		must(t, ScanLive(snap, entry(0), entry(1e6), func(_, _ []byte) (bool, error) { found++; return true, nil }))
		return found, s.RowsScanned() - before
	}
	for i := range 2000 {
		b := s.NewBatch()
		b.Delete(entry(i))
		must(t, b.Commit())
		if i%100 == 99 {
			scan()
			learn(t, s, Learning{KeyRange: <-s.DeadSpans().Wanted()})
		}
	}
	set(t, s, string(entry(7)), "") // as a new replica does
	if found, rows := scan(); found != 1 || rows > 2 || len(s.DeadSpans().current()) != 1 {
		t.Errorf("the scan finds %d entries in %d rows and %d spans", found, rows, len(s.DeadSpans().current()))
	}
	must(t, s.Close())
	if len(openTest(t, dir).DeadSpans().current()) > 0 {
		t.Error("the file has a span that release 1.6.0 does not maintain")
	}
}

func TestClosedSnapshotHoldsNothing(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	set(t, s, "k", "v")
	snap := s.Snapshot()
	buffered := weak.Make(find(snap.view.runs, []byte("k")))
	snap.Close()
	must(t, s.buffer.flush())
	s.buffer.flushing.Wait()
	runtime.GC()
	if buffered.Value() != nil {
		t.Error("the snapshot keeps the write buffer")
	}
	if _, _, err := snap.Get([]byte("k")); !errors.Is(err, errReleased) {
		t.Errorf("a read returns %v", err)
	}
}
