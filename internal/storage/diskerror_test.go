package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/storage/badgerx"
)

// pendingCompaction returns a store whose first compaction waits for disk space, and the number of
// its keys. It must run in a synctest bubble.
func pendingCompaction(t *testing.T, d *fakeDisk) (s *Store, keys int) {
	d.size.Store(11 * testMemTable)
	s = mustOpen(t, d.options())
	keys = fillLevel0(t, s, 7)
	time.Sleep(5 * time.Second)
	return s, keys
}

// releaseCompaction lets the compaction of pendingCompaction run to its end.
func releaseCompaction(d *fakeDisk) {
	d.size.Store(100 * testMemTable)
	for range 5 {
		time.Sleep(spaceRetryInterval)
	}
}

func listedTables(t *testing.T, dir string) []uint64 {
	t.Helper()
	ids, _, err := badgerx.ReadManifest(dir, 0, false)
	must(t, err)
	slices.Sort(ids)
	return ids
}

// requireKeys opens a store twice, and checks that it has the keys of fillLevel0.
func requireKeys(t *testing.T, dir, boot string, keys int) {
	t.Helper()
	o := testOptions(dir)
	o.BootID = boot
	for range 2 {
		s := mustOpen(t, o)
		for i := range keys {
			if get(t, s, scatteredKey(i)) == "-" {
				t.Errorf("key %d of %d is lost", i, keys)
				break
			}
		}
		must(t, s.Close())
	}
}

func requireDamage(t *testing.T, dir string) {
	t.Helper()
	before := fingerprint(t, dir)
	s, err := Open(testOptions(dir))
	if err == nil {
		must(t, s.Close())
	}
	if _, ok := errors.AsType[*DamagedError](err); !ok || fingerprint(t, dir) != before {
		t.Errorf("Open returned %v, want damage and an unchanged directory", err)
	}
}

// A compaction that cannot create a table stops the store, which then opens with all its keys.
func TestCompactionCannotCreateTable(t *testing.T) {
	longtest.SkipIfShort(t)
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		s, keys := pendingCompaction(t, d)
		second := slices.Max(listedTables(t, d.dir)) + 2
		must(t, os.WriteFile(table.NewFilename(second, d.dir), nil, 0o600))
		releaseCompaction(d)
		if err := s.FatalError(); !errors.Is(err, badgerx.ErrTableNotCreated) {
			t.Errorf("the fatal error is %v", err)
		}
		synctest.Wait()
		crashed := copyDir(t, d.dir)
		if err := s.Close(); err == nil {
			t.Error("Close reported no error")
		}
		requireKeys(t, d.dir, "boot-1", keys)
		requireKeys(t, crashed, "boot-2", keys)
	})
}

// A compaction that has skipped a damaged block must not replace its input. After a crash, the next
// Open would find no trace of the damage.
func TestCompactionKeepsDamagedInput(t *testing.T) {
	longtest.SkipIfShort(t)
	// Each block holds one value and ends with the length of its checksum.
	for name, afterValue := range map[string]func(tail []byte) int{
		"in a value":                  func([]byte) int { return -100 },
		"in the length of a checksum": func(tail []byte) int { return 8 + bytes.Index(tail[8:], []byte{0, 0, 0}) },
	} {
		t.Run(name, func(t *testing.T) {
			d := &fakeDisk{dir: disktest.Dir(t)}
			synctest.Test(t, func(t *testing.T) {
				s, _ := pendingCompaction(t, d)
				before := listedTables(t, d.dir)
				path := table.NewFilename(before[0], d.dir)
				content, err := os.ReadFile(path)
				must(t, err)
				value := bytes.Repeat([]byte("v"), 20_000)
				end := bytes.LastIndex(content[:len(content)*3/4], value) + len(value)
				damageInPlace(t, path, int64(end+afterValue(content[end:])))
				releaseCompaction(d)
				if _, ok := errors.AsType[*DamagedError](s.FatalError()); !ok {
					t.Errorf("the fatal error is %v", s.FatalError())
				}
				if after := listedTables(t, d.dir); !slices.Equal(before, after) {
					t.Errorf("the tables %v were replaced by %v", before, after)
				}
				_ = s.Close()
			})
		})
	}
}

// withFiles returns a copy of the store in dir with some files from another directory.
func withFiles(t *testing.T, dir, other string, names ...string) string {
	t.Helper()
	to := copyDir(t, dir)
	for _, name := range names {
		copySparse(t, filepath.Join(other, name), filepath.Join(to, name))
	}
	return to
}

// After a failed sync of MANIFEST, the file has a compaction's record and the directory has its input.
func TestAbortedCompactionRecord(t *testing.T) {
	longtest.SkipIfShort(t)
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		s, keys := pendingCompaction(t, d)
		defer s.Close()
		before := copyDir(t, d.dir)
		releaseCompaction(d)
		must(t, s.Checkpoint(nil))
		requireKeys(t, withFiles(t, before, d.dir, badger.ManifestFilename), "boot-1", keys)
		requireKeys(t, withFiles(t, before, d.dir, badger.ManifestFilename, checkpointFile), "boot-2", keys)

		// The process died while Badger deleted the output.
		output := listedTables(t, d.dir)[len(listedTables(t, d.dir))-2:]
		partial := withFiles(t, before, d.dir, badger.ManifestFilename, table.IDToFilename(output[0]), table.IDToFilename(output[1]))
		must(t, os.Truncate(table.NewFilename(output[0], partial), 0))
		requireKeys(t, partial, "boot-1", keys)

		noInput := withFiles(t, before, d.dir, badger.ManifestFilename)
		must(t, os.Remove(table.NewFilename(listedTables(t, before)[0], noInput)))
		requireDamage(t, noInput)
	})
}

// After a failed sync of MANIFEST, the file has a flush's record and the directory has its log.
func TestAbortedFlushRecord(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(dir))
		keys := fillLevel0(t, s, 2)
		synctest.Wait()
		before := copyDir(t, dir)
		must(t, s.Close()) // flushes the memtable
		mems, _, err := badgerx.ListFiles(before)
		must(t, err)

		for _, checkpointed := range []bool{false, true} {
			aborted := withFiles(t, before, dir, badger.ManifestFilename)
			last, err := readCheckpoint(aborted)
			must(t, err)
			if checkpointed {
				last.manifest, err = badgerx.ManifestBytes(aborted)
				must(t, errors.Join(err, writeCheckpoint(aborted, last)))
			}
			noLog := copyDir(t, aborted)
			requireKeys(t, aborted, "boot-1", keys)

			must(t, os.Remove(filepath.Join(noLog, mems[len(mems)-1].Name)))
			if checkpointed { // The flush succeeded, a checkpoint followed, and the table was lost later.
				last.mems = nil
				must(t, writeCheckpoint(noLog, last))
			}
			requireDamage(t, noLog)
		}
	})
}
