package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/base/testutil/disktest"
)

// fakeDisk is a disk of a given size that holds only one directory.
type fakeDisk struct {
	dir  string
	size atomic.Int64
}

func (d *fakeDisk) used() (n int64) {
	entries, _ := os.ReadDir(d.dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			n += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
	}
	return n
}

func (d *fakeDisk) options() Options {
	o := testOptions(d.dir)
	o.DiskFree = func() (uint64, error) { return uint64(max(d.size.Load()-d.used(), 0)), nil }
	return o
}

func scatteredKey(i int) string { return fmt.Sprintf("k%08x", uint32(i)*2654435761) }

// fillLevel0 writes the given number of memtables under scattered keys, and returns the key count.
func fillLevel0(t *testing.T, s *Store, memtables int) int {
	n := memtables * testMemTable / 20_000
	for i := range n {
		set(t, s, scatteredKey(i), strings.Repeat("v", 20_000))
	}
	must(t, s.Checkpoint(nil))
	return n
}

// A compaction does not start before the disk has space for its output. Reads continue meanwhile.
func TestCompactionWaitsForSpace(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(11 * testMemTable)
		s := mustOpen(t, d.options())
		fillLevel0(t, s, 7)
		time.Sleep(5 * time.Second)
		if s.compactor.hasLowerLevels() || d.used() > d.size.Load() {
			t.Fatalf("a compaction ran without space; %d bytes are used", d.used())
		}
		if get(t, s, scatteredKey(0)) == "-" {
			t.Error("a key is missing")
		}
		d.size.Store(d.used() + s.Headroom())
		time.Sleep(5 * time.Second)
		if !s.compactor.hasLowerLevels() || len(s.space.compactions) > 0 {
			t.Errorf("with the headroom free, no compaction has finished; claims: %v", s.space.compactions)
		}
		must(t, s.Close())
	})
}

// Commits block instead of filling the disk, and continue when there is space.
func TestWritesWaitForSpace(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(3 * testMemTable)
		s := mustOpen(t, d.options())
		var done atomic.Bool
		go func() {
			fillLevel0(t, s, 4)
			done.Store(true)
		}()
		time.Sleep(5 * time.Second)
		if done.Load() || d.used() > d.size.Load() {
			t.Errorf("the writes did not wait; %d bytes are used", d.used())
		}
		d.size.Store(100 * testMemTable)
		time.Sleep(5 * time.Second)
		if !done.Load() {
			t.Error("the writes did not continue")
		}
		must(t, s.Close())
	})
}

// Close ends a wait for space without a failure. The store opens again with little space, can take
// a checkpoint, and names the space that it lacks otherwise.
func TestCloseAndOpenOnFullDisk(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	d.size.Store(100 * testMemTable)
	o := d.options()
	o.OnFatal = func(err error) { t.Errorf("fatal error: %v", err) }
	s := mustOpen(t, o)
	set(t, s, "a", "1")
	must(t, s.Checkpoint(nil))
	d.size.Store(0)
	set(t, s, "b", "1")
	s.StopWaiting()
	if err := s.Checkpoint(nil); !errors.Is(err, ErrNoSpace) {
		t.Errorf("Checkpoint returned %v", err)
	}
	must(t, s.Close())
	defer s.db.Close()

	d = &fakeDisk{dir: copyDir(t, d.dir)}
	if _, err := Open(d.options()); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("Open on a full disk returned %v", err)
	}
	o = d.options()
	o.DiskFree = func() (uint64, error) { return testMemTable / 2, nil }
	s = mustOpen(t, o)
	defer s.db.Close()
	set(t, s, "c", "1")
	must(t, s.Checkpoint(nil))
	if got := get(t, s, "a"); got != "1" {
		t.Errorf("a is %q", got)
	}
	must(t, s.Close())
}

// With only the headroom free, a forced compaction returns the space of deleted keys.
func TestForcedCompactionWithinHeadroom(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(100 * testMemTable)
		s := mustOpen(t, d.options())
		for i := range fillLevel0(t, s, 3) {
			b := s.NewBatch()
			b.Delete([]byte(scatteredKey(i)))
			must(t, b.Commit())
		}
		set(t, s, "kept", "1")
		must(t, s.Checkpoint(nil))
		synctest.Wait()
		d.size.Store(d.used() + s.Headroom() - 1)
		if s.ForceCompaction() {
			t.Fatal("a forced compaction started without the headroom")
		}
		d.size.Add(1)
		resume := holdFlush(t, s)
		if !s.ForceCompaction() {
			t.Fatal("no forced compaction started")
		}
		// Badger's read watermark advances in the background, and until then a compaction keeps the deleted keys.
		// So the test takes the commit lock between the padding and DropPrefix, and holds it until Badger is idle.
		synctest.Wait()
		go s.commits.lock()
		synctest.Wait()
		resume()
		synctest.Wait()
		s.commits.unlock()
		time.Sleep(5 * time.Second)
		if d.used() > testMemTable || get(t, s, "kept") != "1" {
			t.Errorf("%d bytes are still used, and the kept key is %q", d.used(), get(t, s, "kept"))
		}
		must(t, s.Checkpoint(nil))
		crashed := openTest(t, copyDir(t, d.dir))
		if get(t, crashed, "kept") != "1" || get(t, crashed, scatteredKey(1)) != "-" {
			t.Error("the store has other content after a crash")
		}
		d.size.Store(100 * testMemTable)
		must(t, errors.Join(crashed.Close(), s.Close()))
	})
}

// The ballast gives its space to the next Open.
func TestOpenRemovesBallast(t *testing.T) {
	dir := disktest.Dir(t)
	s := openTest(t, dir)
	must(t, errors.Join(s.Reserve(), s.Close()))
	_, err := os.Stat(filepath.Join(dir, ballastFile))
	must(t, err)
	openTest(t, dir)
	if _, err := os.Stat(filepath.Join(dir, ballastFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the ballast is still there: %v", err)
	}
}

// A file waits for its claim, and is written again if the disk turns out to be full.
func TestFileWaitsForSpace(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(100 * testMemTable)
		s := mustOpen(t, d.options())
		defer s.Close()
		must(t, s.CheckSpace())
		d.size.Store(0)
		if err := s.CheckSpace(); !errors.Is(err, ErrNoSpace) {
			t.Errorf("on a full disk, CheckSpace returned %v", err)
		}
		time.AfterFunc(time.Second, func() { d.size.Store(100 * testMemTable) })
		results := []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO}
		err := s.space.writeFile("test", 1, func() (err error) {
			if d.size.Load() == 0 {
				t.Error("the file is written to a full disk")
			}
			err, results = results[0], results[1:]
			return err
		})
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("writeFile returned %v", err)
		}
	})
}

// A transaction that may fill the memtable needs room for its table, and any other only for itself.
func TestClaimOfAWrite(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	d.size.Store(100 * testMemTable)
	s := mustOpen(t, d.options())
	s.StopWaiting()
	d.size.Store(d.used() + s.space.tableBytes())
	for _, want := range []error{nil, ErrNoSpace} {
		if err := s.space.beginWrite(run{newRunEntry(&write{key: []byte("k"), value: make([]byte, testMemTable/2)})}); !errors.Is(err, want) {
			t.Errorf("the claim returned %v, want %v", err, want)
		}
	}
	must(t, errors.Join(s.Close(), s.db.Close()))
}

// Closing Badger writes tables through a mapping, which a full disk answers with SIGBUS.
func TestCloseLeavesBadgerOpenOnFullDisk(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	d.size.Store(100 * testMemTable)
	s := mustOpen(t, d.options())
	d.size.Store(d.used())
	if err := s.Close(); err != nil || s.db.IsClosed() {
		t.Fatalf("Badger is closed: %t: %v", s.db.IsClosed(), err)
	}
	if _, err := Open(testOptions(d.dir)); !errors.Is(err, ErrInUse) {
		t.Errorf("opening the directory beside the running Badger returned %v", err)
	}
	must(t, errors.Join(s.db.Close(), s.lock.Close()))
}

// Badger cannot cancel a forced compaction, so Close takes a checkpoint and leaves Badger running.
func TestCloseDoesNotWaitForCompaction(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		set(t, s, "a", "1")
		s.compactor.running.lock()
		if err := s.Close(); err != nil || s.db.IsClosed() {
			t.Fatalf("Badger is closed: %t: %v", s.db.IsClosed(), err)
		}
		if got := get(t, cutPower(t, s), "a"); got != "1" {
			t.Errorf("after a power failure the key is %s", got)
		}
		must(t, errors.Join(s.db.Close(), s.lock.Close()))
	})
}

func TestCheckpointIsRepeatedOnAFullDisk(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	s := openTest(t, dir)
	set(t, s, "a", "1")
	// The failed attempt removes the link, so the next one writes a file.
	must(t, os.Symlink("/dev/full", filepath.Join(dir, checkpointFile+fsync.TempSuffix)))
	must(t, s.Checkpoint(nil))
	if got := get(t, cutPower(t, s), "a"); got != "1" {
		t.Errorf("after a power failure the key is %s", got)
	}
}
