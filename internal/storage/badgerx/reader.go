package badgerx

import (
	"errors"
	"slices"
	"sync"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// Reader reads a database and fails if a result depends on a damaged part of a table. It is safe for
// concurrent use.
//
// Badger does not expose its tables, so Reader maps their files a second time. Both mappings show the
// same pages. Along with each read, a TableChecker verifies the part of each table that Badger uses for it.
type Reader struct {
	db *badger.DB

	mu      sync.RWMutex
	listing *listing
}

// NewReader returns a reader of db. beforeOpen must be the result of LatestRecord from before db was
// opened, because Badger may already be flushing or compacting. The caller must close the reader.
func NewReader(db *badger.DB, beforeOpen *Record) (*Reader, error) {
	r := &Reader{db: db, listing: &listing{latest: beforeOpen}}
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

// Get returns the value of a key in a read-only transaction. The value stays valid after the transaction.
//
// Get verifies the listed tables, reads, and starts again if Badger's tables were no longer the listed
// ones. That also discards the errors from a table that Badger has deleted, which looks damaged.
func (r *Reader) Get(txn *badger.Txn, key []byte) ([]byte, bool, error) {
	versioned := y.KeyWithTs(key, txn.ReadTs())
	for {
		l := r.acquire()
		err := l.checkGet(versioned)
		l.release()
		var value []byte
		var ok bool
		if err == nil { // Badger may exit the process at a damaged index.
			value, ok, err = get(txn, key)
		}
		if l.isCurrent(r.db) {
			return value, ok, err
		}
		if err := r.replace(l); err != nil {
			return nil, false, err
		}
	}
}

func get(txn *badger.Txn, key []byte) (value []byte, ok bool, err error) {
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
