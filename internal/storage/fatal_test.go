package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/storage/badgerx"
)

// damageFraming makes the only block of table 1 unreadable in a way that Badger does not report.
func damageFraming(t *testing.T, s *Store) {
	path := filepath.Join(s.dir, "000001.sst")
	content, err := os.ReadFile(path)
	must(t, err)
	footer := 4 + int(content[len(content)-1]) + 4
	damageInPlace(t, path, int64(len(content)-footer-s.db.Tables()[0].IndexSz-4))
}

func TestDamagedFramingStopsTheStore(t *testing.T) {
	original := oneTable(t)
	var damaged bool
	rows := func(key, _ []byte) (bool, error) {
		if damaged {
			t.Errorf("a scan returns %q, although it may have missed a key before it", key)
		}
		return true, nil
	}
	for name, use := range map[string]func(*Batch) error{
		"get":          func(b *Batch) error { _, _, err := b.Get([]byte("a")); return err },
		"scan":         func(b *Batch) error { return b.Scan([]byte("a"), []byte("b"), false, false, rows) },
		"reverse scan": func(b *Batch) error { return b.Scan(nil, nil, true, false, rows) },
		"compaction":   func(b *Batch) error { return b.s.mayCommitCompaction([]uint64{1}) },
	} {
		s := openTest(t, copyDir(t, original))
		b := s.NewBatch()
		b.Set([]byte("a2"), nil)
		damaged = false
		must(t, use(b))
		damageFraming(t, s)
		damaged = true
		if err := use(b); !isDamage(err) || !isDamage(s.FatalError()) || readDamaged(s.dir) == nil {
			t.Errorf("%s returned %v, and the fatal error is %v", name, err, s.FatalError())
		}
	}
}

// A disk may deliver a block damaged to Badger, and intact to the checks.
func TestTransientMismatchStopsTheStore(t *testing.T) {
	original := oneTable(t)
	for name, use := range map[string]func(*Store) error{
		"get":        func(s *Store) error { _, _, err := s.Get([]byte("a")); return err },
		"checkpoint": func(s *Store) error { return s.Checkpoint(nil) },
		"compaction": func(s *Store) error { return s.mayCommitCompaction([]uint64{1}) },
		"scan": func(s *Store) error {
			return s.NewBatch().Scan([]byte("a"), nil, false, false, func(_, _ []byte) (bool, error) { return false, nil })
		},
		"empty scan": func(s *Store) error { return s.NewBatch().Scan([]byte("z"), nil, false, false, nil) },
	} {
		s := openTest(t, copyDir(t, original))
		path := filepath.Join(s.dir, "000001.sst")
		damageInPlace(t, path, 5)
		_ = s.db.View(func(txn *badger.Txn) error { _, err := txn.Get([]byte("a")); return err })
		damageInPlace(t, path, 5)
		if err := use(s); !isDamage(err) {
			t.Errorf("%s returned %v", name, err)
		}
	}
}

// After a failure no compaction replaces its input. After a halt one may, because it frees space.
func TestCompactionAfterStop(t *testing.T) {
	failed, halted := openTest(t, disktest.Dir(t)), openTest(t, disktest.Dir(t))
	_ = failed.fatal.raise(os.ErrInvalid)
	_ = halted.fatal.halt(ErrNoSpace)
	if a, b := failed.mayCommitCompaction(nil), halted.mayCommitCompaction(nil); a == nil || b != nil {
		t.Errorf("after a failure: %v; after a halt: %v", a, b)
	}
	must(t, errors.Join(halted.Close(), halted.db.Close()))
}

// Closing Badger would flush a memtable, and append its record to a MANIFEST that may end with a torn one.
func TestBadgerStaysOpenAfterManifestFailure(t *testing.T) {
	s := mustOpen(t, testOptions(disktest.Dir(t)))
	_ = s.fatal.raise(badgerx.ErrManifest)
	for _, err := range []error{s.Close(), s.closeBadger()} {
		if !errors.Is(err, badgerx.ErrManifest) || s.db.IsClosed() {
			t.Fatalf("Badger is closed: %t: %v", s.db.IsClosed(), err)
		}
	}
	if _, err := Open(testOptions(s.dir)); !errors.Is(err, ErrInUse) {
		t.Errorf("opening the directory beside the running Badger returned %v", err)
	}
	must(t, errors.Join(s.db.Close(), s.lock.Close()))
}

func TestPanicInBadgerIsFatal(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	v := s.Snapshot()
	v.view.base.txn.Discard() // Badger panics at a new iterator.
	if err := v.Scan(nil, nil, false, false, nil); !isDamage(err) || s.FatalError() == nil {
		t.Errorf("the scan returned %v", err)
	}
}
