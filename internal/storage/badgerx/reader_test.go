package badgerx

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/table"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
)

const treeKeys = 150

// tree is a database with several tables in the last level and two in level 0, which replace and delete
// some of their keys and continue beyond them. Every table has several blocks.
type tree struct {
	t      *testing.T
	db     *badger.DB
	reader *Reader
	txn    *badger.Txn
	values map[string]string
}

func treeKey(i int) string { return fmt.Sprintf("k%03d", i) }

func newTree(t *testing.T) *tree {
	o := testOptions(disktest.Dir(t)).WithLogger(newFailures().logger()).WithMemTableSize(1 << 20).WithValueThreshold(1 << 10).
		WithBlockSize(256).WithBaseTableSize(2 << 10).WithNumLevelZeroTables(1)
	tr := &tree{t: t, values: map[string]string{}}
	// The first two rounds write different keys. Whether a compaction right after Open drops a replaced
	// version depends on timing, and would change the layout of the tables.
	for round, keys := range []struct{ first, end, step int }{{1, 100, 2}, {0, 100, 2}, {0, treeKeys, 3}, {0, treeKeys, 7}} {
		db := open(t, o)
		if round == 2 {
			must(t, db.Flatten(1))
		}
		must(t, db.Update(func(txn *badger.Txn) (err error) {
			for i := keys.first; i < keys.end && err == nil; i += keys.step {
				key := treeKey(i)
				tr.values[key] = fmt.Sprintf("%s of round %020d", key, round)
				err = txn.Set([]byte(key), []byte(tr.values[key]))
				if round > 1 && i%2 == 1 {
					delete(tr.values, key)
					err = txn.Delete([]byte(key))
				}
			}
			return err
		}))
		must(t, db.Close())
	}
	tr.db = open(t, o)
	if levels := tr.db.Levels(); levels[0].NumTables != 2 || levels[len(levels)-1].NumTables < 3 {
		t.Fatalf("the levels are %+v", levels)
	}
	var err error
	tr.reader, err = NewReader(tr.db, LatestRecord())
	must(t, err)
	tr.txn = tr.db.NewTransaction(false)
	t.Cleanup(func() { tr.txn.Discard(); tr.reader.Close() })
	return tr
}

var errWrong = errors.New("wrong result")

// get returns errWrong if a point read succeeds with another result than the model's.
func (tr *tree) get(key string) error {
	value, ok, err := tr.reader.Get(tr.txn, []byte(key))
	if want, exists := tr.values[key]; err == nil && (ok != exists || string(value) != want) {
		return fmt.Errorf("%w: %s is %q", errWrong, key, value)
	}
	return err
}

func (tr *tree) getAll() error {
	for i := range treeKeys {
		if err := tr.get(treeKey(i)); err != nil {
			return err
		}
	}
	return nil
}

// scan returns errWrong if a position that has passed Check differs from the model's. Without check, it
// relies on Badger alone.
func (tr *tree) scan(lo, hi string, reverse, check bool) error {
	inRange := func(key string) bool { return key >= lo && (hi == "" || key < hi) }
	var want []string
	for i := range treeKeys {
		if key := treeKey(i); inRange(key) && tr.values[key] != "" {
			want = append(want, key)
		}
	}
	it, err := tr.reader.NewIterator(tr.txn, badger.IteratorOptions{Reverse: reverse}, []byte(lo), []byte(hi))
	if err != nil {
		return err
	}
	defer it.Close()
	start := lo
	if reverse {
		start = hi
		slices.Reverse(want)
	}
	for it.Seek([]byte(start)); ; it.Next() {
		if err := it.Check(); err != nil && check {
			return err
		}
		if reverse && it.Valid() && string(it.Item().Key()) == hi {
			continue
		}
		if !it.Valid() || !inRange(string(it.Item().Key())) {
			break
		}
		value, err := it.Item().ValueCopy(nil)
		if err != nil || len(want) == 0 || string(value) != tr.values[want[0]] {
			return fmt.Errorf("%w: [%s, %s), reverse %t has %q", errWrong, lo, hi, reverse, value)
		}
		want = want[1:]
	}
	if len(want) > 0 {
		return fmt.Errorf("%w: [%s, %s), reverse %t lacks %v", errWrong, lo, hi, reverse, want)
	}
	return nil
}

var reads = map[string]func(*tree) error{
	"point read": (*tree).getAll,
	"scan":       func(tr *tree) error { return tr.scan("", "", false, true) },
}

// survives runs a read, and reports whether it has succeeded. Like the store, it takes a panic for damage.
func (tr *tree) survives(what string, read func() error) bool {
	tr.t.Helper()
	err := func() (err error) {
		defer Recover("", &err)
		return read()
	}()
	if _, damaged := errors.AsType[*DamagedError](err); err != nil && !damaged {
		tr.t.Fatalf("%s: %v", what, err)
	}
	return err == nil
}

// overwrite changes a file in place, and returns a function that restores it.
func overwrite(t *testing.T, path string, at int, change func([]byte)) (restore func()) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	old := make([]byte, 8)
	n, _ := f.ReadAt(old, int64(at)) // It may reach the end of the file.
	changed := bytes.Clone(old[:n])
	change(changed)
	_, err = f.WriteAt(changed, int64(at))
	must(t, err)
	return func() {
		_, err := f.WriteAt(old[:n], int64(at))
		must(t, errors.Join(err, f.Close()))
	}
}

func (tr *tree) path(id uint64) string { return table.NewFilename(id, tr.db.Opts().Dir) }

// listsNoBlocks reports whether damage has removed the list of blocks from an index. Badger then exits the
// process in any seek, also in one whose result does not depend on the table.
func listsNoBlocks(x *tableIndex) bool {
	defer func() { _ = recover() }()
	return !x.mapped.Offsets(new(fb.BlockOffset), 0)
}

// Wherever a table is damaged while it is open, each read returns the right result or an error.
func TestDamageNeverChangesAResult(t *testing.T) {
	tr, rnd := newTree(t), rand.New(rand.NewPCG(1, 2))
	must(t, errors.Join(tr.getAll(), tr.scan("", "", false, true), tr.scan("", "", true, true)))
	changes := []func([]byte){
		func(b []byte) { b[0] ^= 1 << rnd.IntN(8) },
		func(b []byte) { clear(b) },
		func(b []byte) { copy(b, "\xff\xff\xff\xff\xff\xff\xff\xff") },
	}
	failed, passed := 0, 0
	for _, victim := range slices.Concat(tr.reader.listing.runs...) {
		x := victim.index.Load()
		for at := range len(victim.data) {
			if at < x.offset && rnd.IntN(40) > 0 || rnd.IntN(3) > 0 {
				continue
			}
			restore := overwrite(t, victim.path, at, changes[rnd.IntN(len(changes))])
			if listsNoBlocks(x) {
				restore()
				continue
			}
			what := fmt.Sprintf("byte %d of table %d", at, victim.id)
			lo := rnd.IntN(treeKeys)
			attempts := []func() error{func() error { return tr.scan("", "", at%2 == 0, true) }}
			for _, reverse := range []bool{false, true} {
				attempts = append(attempts, func() error { return tr.scan(treeKey(lo), treeKey(lo+rnd.IntN(30)), reverse, true) })
			}
			for i := range treeKeys {
				attempts = append(attempts, func() error { return tr.get(treeKey(i)) })
			}
			for _, read := range attempts {
				if tr.survives(what, read) {
					passed++
				} else {
					failed++
				}
			}
			restore()
		}
	}
	if failed == 0 || passed < failed {
		t.Errorf("%d reads failed and %d passed", failed, passed)
	}
}

// Each kind of damage hides a key from Badger without a trace, which is the negative control.
func TestDamageThatBadgerIgnores(t *testing.T) {
	tr := newTree(t)
	must(t, tr.getAll())
	victim := tr.reader.listing.runs[2][1]
	x := victim.index.Load()
	entry := x.entry(1)
	offsetOf := func(part []byte) int { return cap(victim.data) - cap(part) }
	for _, c := range []struct {
		name       string
		at         int
		with       string
		hidesScans bool
	}{
		{"framing of a block", int(entry.offset+entry.length) - lengthBytes, "\xff", true},
		{"key in the index", offsetOf(entry.firstKey), "z", false},
		{"Bloom filter", offsetOf(x.filter), "\x00\x00\x00\x00\x00\x00\x00\x00", false},
		{"length of the Bloom filter", offsetOf(x.filter) - lengthBytes, "\x00", false},
	} {
		restore := overwrite(t, victim.path, c.at, func(b []byte) { copy(b, c.with) })
		before, hidden := ChecksumMismatches(), 0
		for key := range tr.values {
			if _, err := tr.txn.Get([]byte(key)); err == nil {
				continue
			}
			hidden++
			if damage, ok := errors.AsType[*DamagedError](tr.get(key)); !ok || damage.File != filepath.Base(victim.path) {
				t.Errorf("%s: reading %s returned %v", c.name, key, tr.get(key))
			}
		}
		if hidden == 0 || ChecksumMismatches() != before || c.hidesScans && !errors.Is(tr.scan("", "", false, false), errWrong) {
			t.Errorf("%s: Badger alone misses %d keys; if it now reports such damage, remove Reader", c.name, hidden)
		}
		if _, err := VerifyTables(tr.db.Opts().Dir, []uint64{victim.id}); err == nil {
			t.Errorf("%s: the table passed VerifyTables", c.name)
		}
		restore()
	}
}

// A scan fails at each block that it needs, and does not fail at the others.
func TestScanChecksItsOwnBlocks(t *testing.T) {
	tr := newTree(t)
	tr.damageEachBlock(treeKeys)
	must(t, tr.db.Flatten(1))
	tr.damageEachBlock(35)
}

// damageEachBlock scans ranges while one block after another is damaged. A block spans at most blockKeys keys.
func (tr *tree) damageEachBlock(blockKeys int) {
	t := tr.t
	must(t, tr.scan("", "", false, true))
	for _, victim := range slices.Concat(tr.reader.listing.runs...) {
		x := victim.index.Load()
		for block := range x.entrySums {
			e := x.entry(block)
			first := int(e.firstKey[1]-'0')*100 + int(e.firstKey[2]-'0')*10 + int(e.firstKey[3]-'0')
			restore := overwrite(t, victim.path, int(e.offset+e.length)-lengthBytes, func(b []byte) { b[0] = 0xff })
			for _, reverse := range []bool{false, true} {
				if _, damaged := errors.AsType[*DamagedError](tr.scan("", "", reverse, true)); !damaged {
					t.Errorf("block from key %d, reverse %t: a scan of everything found no damage", first, reverse)
				}
				for lo := 0; lo < treeKeys; lo += 7 {
					hi := lo + 20
					what := fmt.Sprintf("block from key %d, scan of [%d, %d), reverse %t", first, lo, hi, reverse)
					ok := tr.survives(what, func() error { return tr.scan(treeKey(lo), treeKey(hi), reverse, true) })
					if needed, far := lo <= first && first < hi, first > hi+blockKeys || first < lo-blockKeys; ok && needed || !ok && far {
						t.Errorf("%s: succeeded is %t", what, ok)
					}
				}
			}
			restore()
		}
	}
}

// A table that a compaction has deleted is no damage, but a listed one that is missing is.
func TestDeletedTableIsNoDamage(t *testing.T) {
	for _, read := range reads {
		tr := newTree(t)
		must(t, tr.db.Flatten(1))
		must(t, read(tr))

		victim := tr.reader.listing.runs[0][0]
		must(t, os.Rename(victim.path, victim.path+".moved"))
		if _, err := NewReader(tr.db, LatestRecord()); err == nil {
			t.Error("a table that Badger lists is missing, but a reader opens")
		}
		must(t, os.Rename(victim.path+".moved", victim.path))
	}
}

// Reads beside flushes and compactions report no damage.
func TestReadsBesideCompactions(t *testing.T) {
	longtest.SkipIfShort(t)
	o := testOptions(disktest.Dir(t)).WithLogger(newFailures().logger()).WithMemTableSize(64 << 10).WithValueThreshold(1 << 10).
		WithNumLevelZeroTables(1).WithNumCompactors(2)
	db := open(t, o)
	reader, err := NewReader(db, LatestRecord())
	must(t, err)
	defer reader.Close()
	var done atomic.Bool
	var readers sync.WaitGroup
	for _, read := range []func(*tree) error{(*tree).getAll, func(tr *tree) error { return tr.scan("k", "l", false, true) }} {
		readers.Go(func() {
			for !done.Load() {
				tr := &tree{reader: reader, txn: db.NewTransaction(false)}
				if err := read(tr); err != nil {
					t.Error(err)
					done.Store(true)
				}
				tr.txn.Discard()
			}
		})
	}
	// The readers find none of their keys, but these enclose them.
	for i := 0; i < 600 && !done.Load(); i++ {
		must(t, db.Update(func(txn *badger.Txn) error {
			return errors.Join(txn.Set([]byte("a"), make([]byte, 1000)), txn.Set([]byte("z"), make([]byte, 1000)))
		}))
	}
	done.Store(true)
	readers.Wait()
}

// A long scan keeps reading the tables that a compaction has replaced, so it must keep checking them.
func TestScanChecksReplacedTables(t *testing.T) {
	tr := newTree(t)
	it, err := tr.reader.NewIterator(tr.txn, badger.IteratorOptions{}, nil, nil)
	must(t, err)
	defer it.Close()
	it.Seek(nil)
	last := tr.reader.listing.runs[2][len(tr.reader.listing.runs[2])-1]
	must(t, tr.db.Flatten(1))
	must(t, tr.scan("", "", false, true))
	defer overwrite(t, last.path, 10, func(b []byte) { b[0]++ })()
	for it.Valid() && it.Check() == nil {
		it.Next()
	}
	if _, damaged := errors.AsType[*DamagedError](it.Check()); !damaged {
		t.Errorf("the scan ended with %v", it.Check())
	}
}

func TestTruncatedTableIsDamage(t *testing.T) {
	path := table.NewFilename(1, withTables(t, 1).Dir)
	checker, err := MapTable(path)
	must(t, err)
	defer checker.Unmap()
	must(t, os.Truncate(path, 5000))
	if _, err := checker.MayHold(1); err == nil || !strings.Contains(err.Error(), "damaged: 000001.sst at byte 5000: the file is truncated") {
		t.Errorf("the error is %v", err)
	}
}

func TestChecksumOfZero(t *testing.T) {
	if !isChecksum(nil, nil) || isChecksum([]byte{checksumTag, 1}, nil) || isChecksum(nil, []byte{0}) {
		t.Error("a sum of zero is not encoded as an empty message")
	}
}
