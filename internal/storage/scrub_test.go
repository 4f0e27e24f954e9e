package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dgraph-io/badger/v4/table"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
)

// The store finds damage in a file that nobody reads.
func TestScrubFindsDamage(t *testing.T) {
	for _, pattern := range []string{"*.sst", "*.hist"} {
		t.Run(pattern, func(t *testing.T) {
			dir := filedDir(t)
			synctest.Test(t, func(t *testing.T) {
				s := mustOpen(t, testOptions(dir))
				defer s.Close()
				time.Sleep(2 * scrubPause)
				must(t, s.FatalError())
				paths, err := filepath.Glob(filepath.Join(dir, pattern))
				must(t, err)
				victim := paths[len(paths)-1]
				info, err := os.Stat(victim)
				must(t, err)
				damageInPlace(t, victim, info.Size()-40)
				time.Sleep(2 * scrubPause)
				if damage, ok := errors.AsType[*DamagedError](s.FatalError()); !ok || damage.File != info.Name() {
					t.Errorf("the fatal error is %v", s.FatalError())
				}
			})
		})
	}
}

// The mapping of a removed file still serves reads, but the next start would fail.
func TestScrubFindsMissingFile(t *testing.T) {
	for _, pattern := range []string{"*.sst", "*.hist"} {
		dir := filedDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := mustOpen(t, testOptions(dir))
			defer s.Close()
			synctest.Wait()
			paths, err := filepath.Glob(filepath.Join(dir, pattern))
			must(t, errors.Join(err, os.Remove(paths[0])))
			time.Sleep(2 * scrubPause)
			if damage, ok := errors.AsType[*DamagedError](s.FatalError()); !ok || damage.File != filepath.Base(paths[0]) {
				t.Errorf("without %s, the fatal error is %v", paths[0], s.FatalError())
			}
		})
	}
}

// A pass keeps to its rate. Of the operating system's errors, only an I/O error stops it.
func TestScrubRateAndErrors(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		defer s.Close()
		began := time.Now()
		s.scrubLoop(func(yield func(int64, error) bool) {
			for _, err := range []error{nil, syscall.ENOENT, syscall.EMFILE, &os.PathError{Op: "read", Err: syscall.EIO}} {
				if !yield(8<<20, err) {
					return
				}
			}
			t.Fatal("the pass continues after an I/O error")
		}, 2<<20)
		if took := time.Since(began); took != scrubPause+3*4*time.Second {
			t.Errorf("three files took %v", took-scrubPause)
		}
		if !errors.Is(s.FatalError(), syscall.EIO) {
			t.Errorf("after an I/O error, the fatal error is %v", s.FatalError())
		}
	})
}

// A table that a compaction deletes before or during its verification is not damaged.
func TestScrubBesideACompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	s := mustOpen(t, testOptions(disktest.Dir(t)))
	fillLevel0(t, s, 1)
	must(t, s.Close()) // This writes a table.
	s = openTest(t, s.dir)
	before, err := s.listTables()
	must(t, err)
	compacted := make(chan struct{})
	go func() {
		defer close(compacted)
		fillLevel0(t, s, 12)
	}()
	for deleted := false; !deleted; {
		_, err := os.Stat(table.NewFilename(before[0].ID, s.dir))
		deleted = err != nil
		must(t, s.scrub(before[0].ID))
	}
	<-compacted
}
