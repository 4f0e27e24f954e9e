package badgerx

import (
	"testing"

	badger "github.com/dgraph-io/badger/v4"
)

// The functions depend on private fields, so this test fails if a new Badger renames them.
func TestMemoryTuningFindsItsFields(t *testing.T) {
	db, err := badger.Open(badger.DefaultOptions(t.TempDir()).WithLogger(nil).WithMemTableSize(8 << 20).WithValueLogFileSize(1 << 20))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	limit := db.MaxBatchSize()
	if !DiscardBuilderBuffers(db) || !ShrinkMemTables(db, 2<<20) || !SetTableSizes(db, 1<<20, 3) {
		t.Fatal("a private field of Badger has changed")
	}
	if got := db.Levels()[1].TargetFileSize; got != 1<<20 {
		t.Errorf("level 1 gets tables of %d bytes", got)
	}
	if got := db.Opts().MemTableSize; got != 2<<20 || db.MaxBatchSize() != limit {
		t.Fatalf("memtable size %d, transaction limit %d (was %d)", got, db.MaxBatchSize(), limit)
	}
}
