package badgerx

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sort"
	"sync/atomic"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// Record is a MANIFEST record that a database of this process has encoded. The records form a list in
// the order of encoding. Only listings keep its older part alive.
type Record struct {
	changes []*pb.ManifestChange
	next    atomic.Pointer[Record]
}

var latestRecord atomic.Pointer[Record]

func init() { latestRecord.Store(new(Record)) }

// LatestRecord returns the end of the list of records.
func LatestRecord() *Record { return latestRecord.Load().last() }

func (r *Record) last() *Record {
	for r.next.Load() != nil {
		r = r.next.Load()
	}
	return r
}

// appendRecord adds a record to the list. When it returns, every earlier record leads to the new one.
func appendRecord(changes []*pb.ManifestChange) {
	record := &Record{changes: changes}
	for !LatestRecord().next.CompareAndSwap(nil, record) {
	}
	latestRecord.Store(record)
}

// listing is the tables of a database at one time. Its tables stay mapped until it is released, but Badger
// truncates a table that none of its own iterators uses.
//
// Every read must find out whether a listing is still current, and DB.Tables is too slow for that. Badger
// changes its tables in three steps: it encodes a record, it syncs MANIFEST, and it applies the record to
// its levels. A listing that has seen all records applied is therefore current until another record is
// encoded. No hook reports the last step, so a listing with a pending record must ask Badger each time.
type listing struct {
	// tables is the result of DB.Tables.
	tables []badger.TableInfo
	// runs has each table of level 0 on its own, and the tables of each other level in key order.
	runs [][]*listedTable
	// latest was the latest record before the tables were listed.
	latest *Record
	// pending holds the records up to latest that Badger may not have applied fully. A record does not name
	// its database, so those of other databases can be among them, which only costs time.
	pending []*Record
	// levels is the result of DB.Levels, if that changes with each step of the only pending record. Comparing
	// it is cheaper than comparing tables.
	levels []badger.LevelInfo
	// comparisons counts the comparisons of tables.
	comparisons atomic.Int64
	refs        atomic.Int64
}

// maxComparisons limits the comparisons of tables for one listing. An applied record looks pending while the
// file of an output that was compacted again still exists. Without the limit, it would slow all reads until the
// next record.
const maxComparisons = 100

type listedTable struct {
	*TableChecker
	id uint64
	// first and last are the bounds of the keys, with their versions.
	first, last []byte
	// listings counts the listings that contain the table.
	listings atomic.Int32
}

// isCurrent reports whether db has had exactly the listed tables from the time of the listing until now. A
// false result may be spurious.
func (l *listing) isCurrent(db *badger.DB) bool {
	unchanged := true
	switch {
	case l.levels != nil:
		unchanged = slices.EqualFunc(l.levels, db.Levels(), func(a, b badger.LevelInfo) bool { return a.Size == b.Size })
	case len(l.pending) > 0:
		if l.comparisons.Add(1) > maxComparisons {
			return false
		}
		unchanged = slices.EqualFunc(l.tables, db.Tables(), func(a, b badger.TableInfo) bool { return a.ID == b.ID })
	}
	// This comes last, because Badger may apply a newer record during the comparison.
	return unchanged && l.latest.next.Load() == nil
}

// successor lists the tables of db again. The caller must call mapTables and release on the result.
func (l *listing) successor(db *badger.DB) *listing {
	next := &listing{latest: l.latest}
	next.refs.Store(1)
	records := slices.Clone(l.pending)
	for next.latest.next.Load() != nil {
		next.latest = next.latest.next.Load()
		records = append(records, next.latest)
	}
	next.tables = db.Tables()
	levelOf := make(map[uint64]int, len(next.tables))
	for _, t := range next.tables {
		levelOf[t.ID] = t.Level
	}
	changesSizes := false
	for _, record := range records {
		if p := record.progress(db.Opts().Dir, levelOf); p != applied {
			next.pending = append(next.pending, record)
			changesSizes = p == pendingWithNewSizes
		}
	}
	// The changes of two records could cancel out.
	if len(next.pending) == 1 && changesSizes {
		// The sizes of the files and of the levels are those of the listed tables only if these are still current.
		levels := db.Levels()
		if next.isCurrent(db) {
			next.levels = levels
		}
	}
	return next
}

// progress tells how far Badger has applied a record.
type progress int

const (
	applied progress = iota
	// pendingWithNewSizes means that the sizes of the levels will differ from the present ones after each
	// remaining step.
	pendingWithNewSizes
	// pendingWithAnySizes means that a remaining step may leave or restore the present sizes.
	pendingWithAnySizes
)

// progress compares the record with a list of tables, given as the level of each.
//
// Badger applies a compaction in two steps. It first replaces the input in the output's level with the
// output, and then removes the input from the level above. A compaction within one level changes that level
// in both steps, and its record does not tell which input belongs to which step.
func (r *Record) progress(dir string, levelOf map[uint64]int) progress {
	var outputMissing, inputBeside, inputAbove bool
	var growth int64 // of the output's level
	outputLevel := -1
	for _, change := range r.changes { // The output precedes the input.
		level, isListed := levelOf[change.Id]
		isOutput := change.Op == pb.ManifestChange_CREATE
		if isOutput {
			outputLevel = int(change.Level)
		}
		if isOutput == isListed {
			continue
		}
		info, err := os.Stat(table.NewFilename(change.Id, dir))
		switch {
		case isOutput && errors.Is(err, fs.ErrNotExist):
			// A later compaction has deleted it, the record has failed, or it belongs to another database.
		case err != nil:
			return pendingWithAnySizes
		case isOutput:
			outputMissing = true
			growth += info.Size()
		case level == outputLevel:
			inputBeside = true
			growth -= info.Size()
		default:
			inputAbove = true
		}
	}
	switch {
	case inputBeside && (!inputAbove || growth == 0):
		return pendingWithAnySizes
	case outputMissing || inputAbove:
		return pendingWithNewSizes
	}
	return applied
}

// mapTables fills runs. It maps the tables that are not in the previous listing. With an error it returns
// the table that it could not map.
func (l *listing) mapTables(dir string, previous *listing) (failed uint64, err error) {
	mapped := map[uint64]*listedTable{}
	for _, t := range slices.Concat(previous.runs...) {
		mapped[t.id] = t
	}
	infos := slices.Clone(l.tables)
	slices.SortFunc(infos, func(a, b badger.TableInfo) int {
		return cmp.Or(cmp.Compare(a.Level, b.Level), y.CompareKeys(a.Left, b.Left))
	})
	for i, info := range infos {
		t := mapped[info.ID]
		if t == nil {
			checker, err := MapTable(table.NewFilename(info.ID, dir))
			if err != nil {
				return info.ID, err
			}
			t = &listedTable{TableChecker: checker, id: info.ID, first: info.Left, last: info.Right}
		}
		t.listings.Add(1)
		if info.Level == 0 || i == 0 || info.Level != infos[i-1].Level {
			l.runs = append(l.runs, nil)
		}
		l.runs[len(l.runs)-1] = append(l.runs[len(l.runs)-1], t)
	}
	return 0, nil
}

func (l *listing) release() {
	if l.refs.Add(-1) > 0 {
		return
	}
	for _, t := range slices.Concat(l.runs...) {
		if t.listings.Add(-1) == 0 {
			t.Unmap()
		}
	}
}

// findTable returns the index of the first table of a run that does not end before a key.
func findTable(run []*listedTable, key []byte) int {
	return sort.Search(len(run), func(i int) bool { return y.CompareKeys(run[i].last, key) >= 0 })
}

// checkGet verifies what a point read needs. key ends with the read's version.
func (l *listing) checkGet(key []byte) error {
	hash := y.Hash(y.ParseKey(key))
	for _, run := range l.runs {
		i := findTable(run, key)
		if i == len(run) || y.CompareKeys(run[i].first, key) > 0 && !y.SameKey(run[i].first, key) {
			continue
		}
		admitted, err := run[i].MayHold(hash)
		if admitted {
			err = run[i].checkGet(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
