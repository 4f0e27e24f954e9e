package badgerx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
)

const (
	testMemTableBytes = 8 << 20
	testKeys          = 1000
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testOptions(dir string) badger.Options {
	return badger.DefaultOptions(dir).WithLogger(nil).WithMemTableSize(testMemTableBytes).WithValueLogFileSize(ValueThresholdMax).
		WithCompression(options.None).WithBlockCacheSize(0).WithChecksumVerificationMode(options.OnBlockRead).WithNumCompactors(0)
}

func open(t *testing.T, o badger.Options) *badger.DB {
	db, err := badger.Open(o)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// commit writes testKeys keys in one transaction, in ascending order.
func commit(t *testing.T, db *badger.DB) {
	var entries []*badger.Entry
	for i := range testKeys {
		entries = append(entries, badger.NewEntry(fmt.Appendf(nil, "k%04d", i), make([]byte, 100)))
	}
	must(t, db.Update(func(txn *badger.Txn) error { return SetInOrder(txn, entries) }))
}

// withTables returns the options of a closed database that has n tables.
func withTables(t *testing.T, n int) badger.Options {
	o := testOptions(t.TempDir())
	for range n {
		db := open(t, o)
		commit(t, db)
		must(t, db.Close())
	}
	return o
}

func TestBadgerVersion(t *testing.T) {
	mod, err := os.ReadFile("../../../go.mod")
	must(t, err)
	if !bytes.Contains(mod, []byte("github.com/dgraph-io/badger/v4 v4.9.6\n")) {
		t.Error("Badger's version changed: review the assumptions in doc.go and ../doc.go, then update this test")
	}
}

func TestChecksumMismatchIsCounted(t *testing.T) {
	o := withTables(t, 1)
	db := open(t, o)
	f, err := os.OpenFile(filepath.Join(o.Dir, "000001.sst"), os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("damage"), 200)
	must(t, errors.Join(err, f.Close()))
	before := ChecksumMismatches()
	err = db.View(func(txn *badger.Txn) error { _, err := txn.Get([]byte("k0001")); return err })
	if !errors.Is(err, badger.ErrKeyNotFound) {
		t.Errorf("Get returned %v: if Badger now reports damaged blocks, remove the counter", err)
	}
	if ChecksumMismatches() == before {
		t.Error("the mismatch was not counted")
	}
}

func TestMemLogFormat(t *testing.T) {
	dir := t.TempDir()
	db := open(t, testOptions(dir))
	commit(t, db)
	first := db.MaxVersion()
	commit(t, db)
	mems, rest, err := ListFiles(dir)
	must(t, err)
	if len(mems) != 1 || mems[0].Name != MemName(mems[0].ID) || !rest.Manifest || len(rest.Disposable) != 3 {
		t.Fatalf("unexpected files: %v, %+v", mems, rest)
	}
	extent, err := CheckMem(dir, mems[0], false) // fails unless the parser understands every entry
	if err != nil || extent.First != first || extent.End < 2*testKeys*100 {
		t.Errorf("got %+v, %v; want both transactions, the first at version %d", extent, err, first)
	}
}

// An entry may be larger than the read buffer, and a later call continues behind it.
func TestMemLogWithLargeEntries(t *testing.T) {
	dir := t.TempDir()
	db := open(t, testOptions(dir))
	log := MemExtent{ID: 1}
	for _, size := range []int{memReadBytes, ValueThresholdMax - 1} {
		commit(t, db)
		must(t, db.Update(func(txn *badger.Txn) error { return txn.Set([]byte("large"), make([]byte, size)) }))
		commit(t, db)
		mems, _, err := ListFiles(dir)
		must(t, err)
		before := log.End
		_, err = ReadMem(dir, mems[0], &log, true)
		must(t, err)
		whole, err := CheckMem(dir, mems[0], false)
		if err != nil || log != whole || log.End-before < int64(size) {
			t.Errorf("with %d bytes: ReadMem found %+v and CheckMem %+v: %v", size, log, whole, err)
		}
	}
}

func TestManifestFormat(t *testing.T) {
	dir := withTables(t, 1).Dir
	ids, end, err := ReadManifest(dir, 0, true)
	must(t, err)
	if version, err := VerifyTables(dir, ids); len(ids) != 1 || version != 1 || err != nil {
		t.Errorf("tables %v have version %d: %v", ids, version, err)
	}
	b, err := os.ReadFile(filepath.Join(dir, badger.ManifestFilename))
	must(t, err)
	// The file has 8 bytes of magic, an empty first record, and the record that adds the table.
	if end != int64(len(b)) || binary.BigEndian.Uint32(b[8:]) != 0 || !wholeRecord(b[16:]) {
		t.Errorf("unexpected MANIFEST, valid up to byte %d: %x", end, b)
	}
}

func TestFailedCompactionIsReported(t *testing.T) {
	o := withTables(t, 2)
	var failures []error
	logger := Logger{OnFailure: func(err error) { failures = append(failures, err) }, OnWarning: func(string) {}}
	db := open(t, o.WithNumLevelZeroTables(1).WithLogger(logger))
	must(t, os.Rename(o.Dir, o.Dir+"-gone")) // the compaction cannot create its output
	err := db.Flatten(1)
	must(t, os.Rename(o.Dir+"-gone", o.Dir))
	if err == nil || len(failures) == 0 {
		t.Errorf("Flatten returned %v, and the logger reported %v", err, failures)
	}
}

func TestSetInOrder(t *testing.T) {
	dir := t.TempDir()
	commit(t, open(t, testOptions(dir)))
	b, err := os.ReadFile(filepath.Join(dir, MemName(1)))
	must(t, err)
	w := newMemReader(bytes.NewReader(b), memHeaderBytes, int64(len(b)))
	var keys []string
	for {
		rec, _, err := w.next()
		if must(t, err); rec == nil || rec.meta&memTxn == 0 {
			break
		}
		keys = append(keys, string(rec.key))
	}
	if len(keys) != testKeys || !slices.IsSorted(keys) {
		t.Errorf("the transaction has %d keys, sorted: %t", len(keys), slices.IsSorted(keys))
	}
}

// SetInOrder bypasses Badger's checks, so the limits must be within what Badger itself accepts.
func TestTxnLimits(t *testing.T) {
	db := open(t, testOptions(t.TempDir()))
	bytesMax, keysMax := TxnLimits(testMemTableBytes)
	for _, c := range []struct{ keys, keyBytes int }{{keysMax, 8}, {bytesMax / KeyBytesMax / 2, KeyBytesMax}} {
		txn := db.NewTransaction(true)
		value := make([]byte, bytesMax/c.keys-c.keyBytes-EntryOverhead)
		for i := range c.keys {
			must(t, txn.Set(fmt.Appendf(nil, "%0*d", c.keyBytes, i), value))
		}
		must(t, txn.Commit())
	}
}

func TestCompactionProgressIsReported(t *testing.T) {
	o := withTables(t, 2)
	var calls []string
	var db *badger.DB
	logger := Logger{OnFailure: func(err error) { t.Error(err) }, OnWarning: func(string) {}}
	logger.BeforeTable = func(worker int) {
		_, files, _ := ListFiles(o.Dir)
		calls = append(calls, fmt.Sprintf("%d waits beside %d tables", worker, len(files.Tables)))
		if new(CompactionInputs).Largest(db, 0) != db.Levels()[0].Size {
			t.Error("the input is not level 0")
		}
	}
	logger.OnCompacted = func(worker int) { calls = append(calls, fmt.Sprint(worker, " is done")) }
	db = open(t, o.WithNumLevelZeroTables(1).WithNumCompactors(0).WithLogger(logger))
	must(t, db.Flatten(1))
	if want := []string{"175 waits beside 2 tables", "175 is done"}; !slices.Equal(calls, want) {
		t.Errorf("the logger reported %q, want %q", calls, want)
	}
}

func TestLostCompactionRaceIsNoFailure(t *testing.T) {
	logger := Logger{OnFailure: func(err error) { t.Error(err) }, OnWarning: func(string) {}}
	logger.Warningf("While running doCompact with %+v. Error: %v\n", 0, errors.New("Unable to fill tables"))
	logger.Warningf("While running doCompact: %v\n", errors.New("there is a non-empty level 4 above base level 5"))
}

func TestSystemErrorIsNotDamage(t *testing.T) {
	var damage *DamagedError
	for _, errno := range []syscall.Errno{syscall.EACCES, syscall.EMFILE, syscall.ENOMEM} {
		for _, err := range []error{readError("1.sst", fmt.Errorf("open: %v", errno)), PanicError("", errno)} {
			if errors.As(err, &damage) || !errors.Is(err, errno) || strings.Contains(err.Error(), "damaged") {
				t.Errorf("%v is reported as %v", errno, err)
			}
		}
	}
	if err := readError("1.sst", errors.New("checksum mismatch")); !errors.As(err, &damage) {
		t.Errorf("a checksum mismatch is reported as %v", err)
	}
}
