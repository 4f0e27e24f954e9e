package badgerx

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"testing/synctest"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"google.golang.org/protobuf/runtime/protoiface"
)

// whilePending calls fn whenever Badger has announced a record and not yet applied it.
func whilePending(t *testing.T, fn func()) {
	marshal := marshalRecord
	t.Cleanup(func() { marshalRecord = marshal })
	marshalRecord = func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
		fn()
		return marshal(in)
	}
}

// flush changes a key and writes until Badger has flushed it. It must run in a synctest bubble.
func (tr *tree) flush() {
	tr.values[treeKey(0)] = "flushed"
	for before := len(tr.db.Tables()); len(tr.db.Tables()) == before; synctest.Wait() {
		must(tr.t, tr.db.Update(func(txn *badger.Txn) error {
			for i := range 100 {
				must(tr.t, txn.Set(fmt.Append(nil, "z", i), make([]byte, 1000)))
			}
			return txn.Set([]byte(treeKey(0)), []byte("flushed"))
		}))
	}
	tr.txn.Discard()
	tr.txn = tr.db.NewTransaction(false)
}

// compact compacts all levels. An open iterator keeps the input, so that no check fails on a deleted table.
func (tr *tree) compact() {
	it := tr.txn.NewIterator(badger.IteratorOptions{})
	tr.t.Cleanup(it.Close)
	must(tr.t, tr.db.Flatten(1))
}

// The first read of a new table verifies it, whenever the tables were last listed.
func TestReadsCheckNewTables(t *testing.T) {
	listings := map[string]func(*tree){
		"before the record": func(*tree) {},
		"while the record is pending": func(tr *tree) {
			whilePending(tr.t, func() { must(tr.t, tr.get("absent")) })
		},
		"while two records are pending": func(tr *tree) {
			whilePending(tr.t, func() {
				const otherOutput = 1000
				must(tr.t, os.WriteFile(tr.path(otherOutput), []byte("table"), 0o600))
				appendRecord(changes{created(otherOutput, 0)})
				must(tr.t, tr.get("absent"))
				must(tr.t, os.Remove(tr.path(otherOutput)))
			})
		},
		"twice while the record is pending": func(tr *tree) {
			whilePending(tr.t, func() {
				must(tr.t, tr.get("absent"))
				must(tr.t, tr.reader.replace(tr.reader.listing))
			})
		},
		"by a reader that opens while the record is pending": func(tr *tree) {
			beforeOpen := LatestRecord()
			whilePending(tr.t, func() {
				reader, err := NewReader(tr.db, beforeOpen)
				must(tr.t, err)
				tr.reader.Close()
				tr.reader = reader
			})
		},
	}
	for when, list := range listings {
		for source, change := range map[string]func(*tree){"flush": (*tree).flush, "compaction": (*tree).compact} {
			for name, read := range reads {
				t.Run(fmt.Sprintf("%s after a %s, listed %s", name, source, when), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						tr := newTree(t)
						list(tr)
						change(tr)
						defer tr.hideKeysOfNewTable()()
						if tr.survives(name, func() error { return read(tr) }) {
							t.Error("the damage was not found")
						}
						if pending := tr.reader.listing.pending; len(pending) > 0 {
							t.Errorf("%d records are still pending, which slows every read", len(pending))
						}
					})
				})
			}
		}
	}
}

// hideKeysOfNewTable damages the framing of the first block of the newest table, which Badger ignores.
func (tr *tree) hideKeysOfNewTable() (restore func()) {
	var newest uint64
	for _, info := range tr.db.Tables() {
		newest = max(newest, info.ID)
	}
	victim, err := MapTable(tr.path(newest))
	must(tr.t, err)
	defer victim.Unmap()
	x, err := victim.loadIndex()
	must(tr.t, err)
	return overwrite(tr.t, victim.path, int(x.entry(0).length)-lengthBytes, func(b []byte) { b[0] = 0xff })
}

func created(id uint64, level uint32) *pb.ManifestChange {
	return &pb.ManifestChange{Id: id, Op: pb.ManifestChange_CREATE, Level: level}
}

func deleted(id uint64) *pb.ManifestChange {
	return &pb.ManifestChange{Id: id, Op: pb.ManifestChange_DELETE}
}

type changes = []*pb.ManifestChange

func TestProgressOfRecord(t *testing.T) {
	dir := t.TempDir()
	for id, size := range map[uint64]int{1: 10, 2: 20, 3: 30, 4: 20, 5: 25} {
		must(t, os.WriteFile(table.NewFilename(id, dir), make([]byte, size), 0o600))
	}
	levelOf := map[uint64]int{1: 0, 2: 1, 3: 1, 8: 0}
	for name, c := range map[string]struct {
		changes changes
		want    progress
	}{
		"flush":                            {changes{created(4, 0)}, pendingWithNewSizes},
		"applied flush":                    {changes{created(1, 0)}, applied},
		"flush of another database":        {changes{created(9, 0)}, applied},
		"compaction":                       {changes{created(5, 1), deleted(1), deleted(2)}, pendingWithNewSizes},
		"compaction into an empty level":   {changes{created(5, 2), deleted(2)}, pendingWithNewSizes},
		"compaction that keeps the size":   {changes{created(4, 1), deleted(1), deleted(2)}, pendingWithAnySizes},
		"compaction after its first step":  {changes{created(3, 1), deleted(1), deleted(4)}, pendingWithNewSizes},
		"applied compaction":               {changes{created(3, 1), deleted(5), deleted(4)}, applied},
		"compaction without output":        {changes{deleted(1), deleted(2)}, pendingWithNewSizes},
		"compaction within a level":        {changes{created(4, 1), deleted(3), deleted(2)}, pendingWithAnySizes},
		"compaction of a file that's gone": {changes{created(3, 1), deleted(8)}, pendingWithAnySizes},
	} {
		if got := (&Record{changes: c.changes}).progress(dir, levelOf); got != c.want {
			t.Errorf("%s: the progress is %d, want %d", name, got, c.want)
		}
	}
}

// The sizes of the levels stand in for the tables only if they cannot miss a change.
func TestListingComparesSizesOnlyIfTheyChange(t *testing.T) {
	db := open(t, withTables(t, 3)) // The tables 1, 2 and 3 are in level 0.
	for _, c := range []struct {
		records []changes
		bySize  bool
	}{
		{[]changes{{deleted(1)}}, true},
		{[]changes{{deleted(1)}, {created(3, 0)}}, true},
		{[]changes{{deleted(1)}, {deleted(2)}}, false},
		{[]changes{{created(3, 0), deleted(1)}}, false},
	} {
		previous := &listing{latest: LatestRecord()}
		for _, record := range c.records {
			appendRecord(record)
		}
		if l := previous.successor(db); (l.levels != nil) != c.bySize || !l.isCurrent(db) {
			t.Errorf("the listing after %v compares the levels %v", c.records, l.levels)
		}
	}
}

// Applied records stop slowing reads once the files of their outputs are gone, even if no record follows.
func TestRecordsDoNotStayPending(t *testing.T) {
	tr := newTree(t)
	outputs := []uint64{1000, 1001}
	for _, id := range outputs {
		must(t, os.WriteFile(tr.path(id), []byte("kept by an iterator"), 0o600))
		appendRecord(changes{created(id, 0)})
	}
	must(t, tr.getAll())
	if pending := len(tr.reader.listing.pending); pending != len(outputs) {
		t.Fatalf("%d records are pending, want %d", pending, len(outputs))
	}
	for _, id := range outputs {
		must(t, os.Remove(tr.path(id)))
	}
	for range maxComparisons + 1 {
		must(t, tr.get("absent"))
	}
	if pending := len(tr.reader.listing.pending); pending > 0 {
		t.Errorf("%d records are still pending", pending)
	}
}

func TestConcurrentRecordsAreAllListed(t *testing.T) {
	const writers, each = 4, 1000
	record := LatestRecord()
	var group sync.WaitGroup
	for range writers {
		group.Go(func() {
			for range each {
				appendRecord(nil)
			}
		})
	}
	group.Wait()
	listed := 0
	for ; record != LatestRecord(); record = record.next.Load() {
		listed++
	}
	if listed != writers*each {
		t.Errorf("%d of %d records are listed", listed, writers*each)
	}
}
