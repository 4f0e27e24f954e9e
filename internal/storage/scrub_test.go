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

// The store finds damage in the index of a file, which no read reports.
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

// A pass takes 17 minutes for each GiB. Of the operating system's errors, only an I/O error stops it.
func TestScrubRateAndErrors(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		defer s.Close()
		for _, err := range []error{nil, syscall.ENOENT, syscall.EMFILE} {
			began := time.Now()
			if more := s.afterScrub(4<<20, err); !more || time.Since(began) != 4*time.Second {
				t.Errorf("after %v: continues is %t after %v", err, more, time.Since(began))
			}
		}
		if s.afterScrub(1, &os.PathError{Op: "read", Err: syscall.EIO}) || !errors.Is(s.FatalError(), syscall.EIO) {
			t.Errorf("after an I/O error, the fatal error is %v", s.FatalError())
		}
	})
}

// A table that a compaction deletes before or during its verification is not damaged.
func TestScrubBesideACompaction(t *testing.T) {
	longtest.SkipInInnerLoop(t)
	s := mustOpen(t, testOptions(disktest.Dir(t)))
	fillLevel0(t, s, 1)
	must(t, s.Close()) // This writes a table.
	s = openTest(t, s.dir)
	before := s.listTables()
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
