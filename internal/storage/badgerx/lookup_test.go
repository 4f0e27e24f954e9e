package badgerx

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
)

// openSmall opens a database with small memtables and blocks, and its reader.
func openSmall(t *testing.T) (*badger.DB, *Reader) {
	db := open(t, testOptions(disktest.Dir(t)).WithLogger(newFailures().logger()).WithMemTableSize(64<<10).
		WithValueThreshold(1<<10).WithBlockSize(1<<10).WithNumLevelZeroTables(2).WithNumCompactors(2))
	reader, err := NewReader(db, LatestRecord())
	must(t, err)
	t.Cleanup(reader.Close)
	return db, reader
}

func expectBadgersResult(t *testing.T, reader *Reader, txn *badger.Txn, key []byte) {
	t.Helper()
	got, found, err := reader.Get(txn, key)
	must(t, err)
	var want []byte
	item, err := txn.Get(key)
	exists := !errors.Is(err, badger.ErrKeyNotFound)
	if exists {
		must(t, err)
		want, err = item.ValueCopy(nil)
		must(t, err)
	}
	if found != exists || !bytes.Equal(got, want) {
		t.Fatalf("key %q at version %d: got %.20q, %t; Badger has %.20q, %t", key, txn.ReadTs(), got, found, want, exists)
	}
}

// Old and new transactions read while versions and deletions pass through the memtables and levels.
func TestGetAgreesWithBadger(t *testing.T) {
	db, reader := openSmall(t)
	rnd := rand.New(rand.NewPCG(3, 4))
	randomKey := func() []byte { return fmt.Append(nil, strings.Repeat("k", 150*rnd.IntN(3)), rnd.IntN(40)) }
	var snapshots []*badger.Txn
	for i := range 2000 {
		must(t, db.Update(func(txn *badger.Txn) error {
			if rnd.IntN(5) == 0 {
				return txn.Delete(randomKey())
			}
			return txn.Set(randomKey(), bytes.Repeat(fmt.Append(nil, i), 20*rnd.IntN(4)))
		}))
		latest := db.NewTransaction(false)
		defer latest.Discard()
		snapshots = append(snapshots, latest)
		expectBadgersResult(t, reader, latest, randomKey())
		expectBadgersResult(t, reader, snapshots[rnd.IntN(len(snapshots))], randomKey())
	}
	must(t, db.Flatten(1))
	for _, txn := range snapshots {
		expectBadgersResult(t, reader, txn, randomKey())
	}
}

func TestGetRefusesEntriesThatTheStoreNeverWrites(t *testing.T) {
	db, reader := openSmall(t)
	for _, e := range []*badger.Entry{
		badger.NewEntry([]byte("in the value log"), make([]byte, 2<<10)),
		badger.NewEntry([]byte("expiring"), nil).WithTTL(time.Hour),
	} {
		key := e.Key
		must(t, db.Update(func(txn *badger.Txn) error { return txn.SetEntry(e) }))
		txn := db.NewTransaction(false)
		defer txn.Discard()
		if value, _, err := reader.Get(txn, key); err == nil {
			t.Errorf("key %q has the value %q, want an error", key, value)
		}
	}
}
