package badgerx

import (
	"slices"
	"sync"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// Reader reads a database and fails if a result depends on a damaged part of a table. It is safe for
// concurrent use.
//
// Badger does not expose its tables, so Reader maps their files a second time. Both mappings show the
// same pages. A point read takes its value from the blocks that it has verified. Along with a scan, a
// TableChecker verifies the part of each table that Badger uses for it.
type Reader struct {
	db        *badger.DB
	memTables memTables

	mu      sync.RWMutex
	listing *listing
}

// NewReader returns a reader of db. beforeOpen must be the result of LatestRecord from before db was
// opened, because Badger may already be flushing or compacting. The caller must close the reader.
func NewReader(db *badger.DB, beforeOpen *Record) (*Reader, error) {
	mem, err := findMemTables(db)
	if err != nil {
		return nil, err
	}
	r := &Reader{db: db, memTables: mem, listing: &listing{latest: beforeOpen}}
	if err := r.replace(r.listing); err != nil {
		return nil, err
	}
	return r, nil
}

// Close unmaps the tables. All reads must have ended.
func (r *Reader) Close() { r.listing.release() }

// replace lists the tables again, unless another caller has already replaced the stale listing.
func (r *Reader) replace(stale *listing) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.listing == stale {
		next := stale.successor(r.db)
		failed, err := next.mapTables(r.db.Opts().Dir, stale)
		if err == nil {
			r.listing = next
			stale.release()
			break
		}
		next.release()
		// A compaction may have deleted the table meanwhile.
		if slices.ContainsFunc(r.db.Tables(), func(t badger.TableInfo) bool { return t.ID == failed }) {
			return err
		}
	}
	return nil
}

// acquire returns the latest listing, which the caller must release.
func (r *Reader) acquire() *listing {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.listing.refs.Add(1)
	return r.listing
}

// Get returns a copy of the value of a key in a read-only transaction.
//
// Get searches the memtables and the listed tables, and starts again if Badger's tables were no longer the
// listed ones. Badger adds a table before it drops the memtable or the tables with the same entries, so Get misses
// no entry. Starting again also discards the errors from a table that Badger has deleted, which looks damaged.
func (r *Reader) Get(txn *badger.Txn, key []byte) ([]byte, bool, error) {
	versioned := y.KeyWithTs(key, txn.ReadTs())
	for {
		q := lookup{key: versioned}
		l := r.acquire()
		r.memTables.get(&q)
		err := l.get(&q)
		l.release()
		if !l.isCurrent(r.db) {
			err = r.replace(l)
		} else if err == nil {
			return q.result()
		}
		if err != nil {
			return nil, false, err
		}
	}
}
