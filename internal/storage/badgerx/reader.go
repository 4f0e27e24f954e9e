package badgerx

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// ListingTTL is how long point reads use a listing of the tables before they compare it with Badger's
// levels again. The comparison costs as much as a read. A table is thus unchecked for this long after
// Badger has written it, while its pages are still in memory.
const ListingTTL = 10 * time.Millisecond

// Reader reads a database and fails if a result depends on a damaged part of a table. It is safe for
// concurrent use.
//
// Badger does not expose its tables, so Reader maps their files a second time. Both mappings show the
// same pages. Along with each read, a TableChecker verifies the part of each table that Badger uses for it.
type Reader struct {
	db *badger.DB
	// expired is set ListingTTL after the last comparison.
	expired atomic.Bool

	mu      sync.RWMutex
	listing *listing
	timer   *time.Timer // sets expired
}

// listing is the tables of a database at one time. It is immutable. Its tables stay mapped until it is
// released, but Badger truncates a table that none of its own iterators uses.
type listing struct {
	shape treeShape
	// runs has each table of level 0 on its own, and the tables of each other level in key order.
	runs [][]*listedTable
	refs atomic.Int64
}

type listedTable struct {
	*TableChecker
	id uint64
	// first and last are the bounds of the keys, with their versions.
	first, last []byte
	// listings counts the listings that contain the table.
	listings atomic.Int32
}

// treeShape changes when the tables of a database change. The exception is brief: a compaction replaces
// its input in the lower level first, and the output may have exactly the same size. Equal shapes
// therefore never prove that a table exists.
type treeShape struct {
	// records tells apart two sets of tables that have the same sizes.
	records uint64
	levels  []badger.LevelInfo
}

func shapeOf(db *badger.DB) treeShape {
	return treeShape{records: manifestRecords.Load(), levels: db.Levels()}
}

func (s treeShape) equal(other treeShape) bool {
	return s.records == other.records && slices.EqualFunc(s.levels, other.levels, func(a, b badger.LevelInfo) bool {
		return a.NumTables == b.NumTables && a.Size == b.Size
	})
}

// NewReader returns a reader of db. The caller must close it.
func NewReader(db *badger.DB) (*Reader, error) {
	r := &Reader{db: db, listing: newListing(treeShape{})}
	r.timer = time.AfterFunc(ListingTTL, func() { r.expired.Store(true) })
	if err := r.refresh(nil); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close unmaps the tables. All reads must have ended.
func (r *Reader) Close() {
	r.timer.Stop()
	r.listing.release()
}

// refresh lists the tables again if the shape has changed, or if stale is still the latest listing. stale
// may be nil.
func (r *Reader) refresh(stale *listing) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.listing == stale || !shapeOf(r.db).equal(r.listing.shape) {
		next := newListing(shapeOf(r.db))
		failed, err := next.fill(r.db, r.listing)
		if err == nil {
			r.listing.release()
			r.listing = next
			break
		}
		next.release()
		if !r.isDeleted(failed) {
			return err
		}
	}
	r.expired.Store(false)
	r.timer.Reset(ListingTTL)
	return nil
}

// isDeleted reports whether Badger has deleted a table, which then looks damaged. Badger truncates a file
// before it removes it.
func (r *Reader) isDeleted(id uint64) bool {
	_, missing, _ := findMissingTable(r.db.Opts().Dir, []uint64{id})
	return missing && !slices.ContainsFunc(r.db.Tables(), func(t badger.TableInfo) bool { return t.ID == id })
}

// acquire returns the latest listing, which the caller must release.
func (r *Reader) acquire() *listing {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.listing.refs.Add(1)
	return r.listing
}

func newListing(shape treeShape) *listing {
	l := &listing{shape: shape}
	l.refs.Store(1)
	return l
}

// fill adds the current tables of db. It maps those that are not in the previous listing. With an error
// it returns the table that it could not map.
func (l *listing) fill(db *badger.DB, previous *listing) (failed uint64, err error) {
	mapped := map[uint64]*listedTable{}
	for _, t := range slices.Concat(previous.runs...) {
		mapped[t.id] = t
	}
	infos := db.Tables()
	slices.SortFunc(infos, func(a, b badger.TableInfo) int {
		return cmp.Or(cmp.Compare(a.Level, b.Level), y.CompareKeys(a.Left, b.Left))
	})
	for i, info := range infos {
		t := mapped[info.ID]
		if t == nil {
			checker, err := MapTable(table.NewFilename(info.ID, db.Opts().Dir))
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

// Get returns the value of a key in a read-only transaction. The value stays valid after the transaction.
func (r *Reader) Get(txn *badger.Txn, key []byte) (value []byte, ok bool, err error) {
	if err := r.checkGet(y.KeyWithTs(key, txn.ReadTs())); err != nil {
		return nil, false, err
	}
	item, err := txn.Get(key)
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, false, nil
	}
	if err == nil {
		// Badger does not reuse the item or its value, so the value needs no copy.
		err = item.Value(func(v []byte) error { value = v; return nil })
	}
	return value, err == nil, err
}

// checkGet verifies what a point read needs. key ends with the read's version.
func (r *Reader) checkGet(key []byte) error {
	if r.expired.Load() {
		if err := r.refresh(nil); err != nil {
			return err
		}
	}
	for {
		l := r.acquire()
		failed, err := l.checkGet(key)
		l.release()
		if err == nil || !r.isDeleted(failed) {
			return err
		}
		if err := r.refresh(l); err != nil {
			return err
		}
	}
}

// checkGet returns the ID of the table together with an error.
func (l *listing) checkGet(key []byte) (failed uint64, err error) {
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
			return run[i].id, err
		}
	}
	return 0, nil
}
