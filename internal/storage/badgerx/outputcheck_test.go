package badgerx

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"kahuna/internal/base/testutil/longtest"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
)

// failures records what a Logger reports.
type failures struct {
	mu    sync.Mutex
	first error
	seen  chan struct{}
}

func newFailures() *failures { return &failures{seen: make(chan struct{})} }

func (f *failures) logger() Logger {
	stopped := func([]uint64) error { return f.err() }
	return Logger{OnFailure: f.add, OnWarning: func(string) {}, BeforeCommit: stopped}
}

func (f *failures) add(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == nil {
		f.first = err
		close(f.seen)
	}
}

func (f *failures) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.first
}

// compactable returns the options of a database with the tables 1 and 2 in level 0, whose compaction
// writes at least the tables 3, 4 and 5.
func compactable(t *testing.T) badger.Options {
	return withTables(t, 2).WithNumLevelZeroTables(1).WithBaseTableSize(32 << 10)
}

// blockTable makes the creation of a table fail. Badger requires that the file does not exist.
func blockTable(dir string, id uint64) error {
	return os.WriteFile(table.NewFilename(id, dir), nil, 0o600)
}

func countKeys(t *testing.T, db *badger.DB) (n int) {
	must(t, db.View(func(txn *badger.Txn) error {
		for i := range testKeys {
			if _, err := txn.Get(fmt.Appendf(nil, "k%04d", i)); err == nil {
				n++
			}
		}
		return nil
	}))
	return n
}

// This is the negative control of the tests below.
func TestBadgerAloneLosesTable(t *testing.T) {
	recordMethods.Marshal = marshalRecord
	t.Cleanup(func() { recordMethods.Marshal = marshalCheckedRecord })
	o := compactable(t)
	db := open(t, o)
	must(t, blockTable(o.Dir, 4))
	if err := db.Flatten(1); err != nil || countKeys(t, db) == testKeys {
		t.Errorf("Flatten returned %v and kept %d keys: if Badger now reports the failure, remove outputcheck.go", err, countKeys(t, db))
	}
}

func TestMissingTableAbortsCompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, c := range []struct {
		name    string
		options func(badger.Options) badger.Options
		compact func(*badger.DB, *failures) error
	}{
		{"forced", nil, func(db *badger.DB, _ *failures) error { return db.Flatten(1) }},
		{"for a dropped prefix", nil, func(db *badger.DB, _ *failures) error { return db.DropPrefix([]byte("k0000")) }},
		{"in the background",
			func(o badger.Options) badger.Options { return o.WithNumCompactors(2) },
			func(_ *badger.DB, f *failures) error { <-f.seen; return nil }},
		{"at close",
			func(o badger.Options) badger.Options { return o.WithCompactL0OnClose(true) },
			func(db *badger.DB, _ *failures) error { return db.Close() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			plain, f := compactable(t), newFailures()
			logger := f.logger()
			block := sync.OnceValue(func() error { return blockTable(plain.Dir, 4) })
			logger.BeforeTable = func(int) { _ = block() }
			o := plain.WithLogger(logger)
			if c.options != nil {
				o = c.options(o)
			}
			db := open(t, o)
			result := c.compact(db, f)
			must(t, block())
			if !errors.Is(f.err(), ErrTableNotCreated) {
				t.Errorf("the compaction returned %v, and the logger reported %v", result, f.err())
			}
			if !db.IsClosed() && countKeys(t, db) != testKeys {
				t.Errorf("the open database has %d of %d keys", countKeys(t, db), testKeys)
			}
			must(t, db.Close())
			if n := countKeys(t, open(t, plain)); n != testKeys {
				t.Errorf("the reopened database has %d of %d keys", n, testKeys)
			}
		})
	}
}

// Two databases compact at the same time with the same worker and table IDs. Only one fails.
func TestCompactionsAreCheckedSeparately(t *testing.T) {
	var started, ended sync.WaitGroup
	started.Add(2)
	reports := []*failures{newFailures(), newFailures()}
	for i, f := range reports {
		o, logger := compactable(t), f.logger()
		meet := sync.OnceFunc(func() { started.Done(); started.Wait() })
		logger.BeforeTable = func(int) { meet() }
		db := open(t, o.WithLogger(logger))
		if i == 0 {
			must(t, blockTable(o.Dir, 3))
		}
		ended.Go(func() { _ = db.Flatten(1) })
	}
	ended.Wait()
	if !errors.Is(reports[0].err(), ErrTableNotCreated) || reports[1].err() != nil {
		t.Errorf("the loggers reported %v and %v", reports[0].err(), reports[1].err())
	}
	if n := len(outputs.byGoroutine); n > 0 {
		t.Errorf("%d compactions are still registered", n)
	}
}

// Without the debug messages, nothing knows how many tables a compaction has built.
func TestUnknownCompactionIsRefused(t *testing.T) {
	o := compactable(t)
	db := open(t, o)
	must(t, blockTable(o.Dir, 4))
	if err := db.Flatten(1); !errors.Is(err, errUnknownCompaction) || countKeys(t, db) != testKeys {
		t.Errorf("Flatten returned %v and kept %d of %d keys", err, countKeys(t, db), testKeys)
	}
}

func TestManifestFailureIsRecognised(t *testing.T) {
	for path, want := range map[string]bool{"/data/MANIFEST": true, "/data/MANIFEST-REWRITE": true, "/data/000001.sst": false} {
		f := newFailures()
		f.logger().Warningf("While running doCompact: %v\n", &os.PathError{Op: "sync", Path: path, Err: os.ErrInvalid})
		if errors.Is(f.err(), ErrManifest) != want {
			t.Errorf("a failed sync of %s is reported as %v", path, f.err())
		}
	}
}
