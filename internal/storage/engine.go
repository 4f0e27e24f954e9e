package storage

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/storage/badgerx"
)

// engine is the Badger database with the checks that every call into it passes.
type engine struct {
	dir    string
	limits limits
	db     *badger.DB
	// checked performs all reads of db.
	checked *badgerx.Reader
	fatal   *fatalState
	space   *spaceBudget
	// mismatchesAtOpen is the process's count of checksum mismatches when Badger was opened.
	mismatchesAtOpen uint64
	// reads counts the calls that read. They never block in Badger.
	reads *callCounter
	// writes counts the calls that commit or wait for a commit.
	writes *callCounter
	// commits is held during each Badger transaction, and by the work that must exclude them.
	commits chanMutex
	// ended is closed when Close begins.
	ended     chan struct{}
	memLister badgerx.MemLister
	// bases has a key for each *base that is still referenced.
	bases sync.Map
	// rowsScanned is the result of Store.RowsScanned.
	rowsScanned atomic.Uint64
}

// begin admits a read. If it returns nil, the caller must call end.
func (e *engine) begin() error { return e.admit(e.reads) }

func (e *engine) end() { e.reads.end() }

func (e *engine) admit(u *callCounter) error {
	if err := e.fatal.check(); err != nil {
		return err
	}
	if !u.begin() {
		return ErrClosed
	}
	return nil
}

// recoverPanic turns a panic in Badger into a fatal error. While *calling is set, the panic comes
// from the caller's callback and propagates.
func (e *engine) recoverPanic(calling *bool, err *error) {
	if calling != nil && *calling {
		return
	}
	if r := recover(); r != nil {
		*err = e.fatal.raise(badgerx.PanicError("", r))
	}
}

// checkChecksums raises a fatal error if Badger has met a checksum mismatch since the store was
// opened.
func (e *engine) checkChecksums() error {
	if badgerx.ChecksumMismatches() == e.mismatchesAtOpen {
		return nil
	}
	return e.fatal.raise(&DamagedError{Reason: "checksum mismatch in a table block"})
}

// bufferedValue returns the value of a buffered write, unless the store is closed or has failed.
func (e *engine) bufferedValue(w *write) (value []byte, ok bool, err error) {
	if err := e.begin(); err != nil {
		return nil, false, err
	}
	e.end()
	return w.value, !w.deleted, nil
}

func (e *engine) getBase(b *base, key []byte) (value []byte, ok bool, err error) {
	if err := e.begin(); err != nil {
		return nil, false, err
	}
	defer e.end()
	defer e.recoverPanic(nil, &err)
	value, ok, err = e.checked.Get(b.txn, key)
	if err != nil {
		return nil, false, e.fatal.raise(err)
	}
	return value, ok, e.checkChecksums()
}

// span describes a scan.
type span struct {
	lo, hi            []byte
	reverse, keysOnly bool
	// markers makes a forward scan return delete markers too.
	markers bool
	// legacy includes the keys of legacy names; see isLegacy.
	legacy bool
	// unfiled omits filed versions.
	unfiled bool
}

func (p span) holds(key []byte) bool {
	return bytes.Compare(key, p.lo) >= 0 && (len(p.hi) == 0 || bytes.Compare(key, p.hi) < 0)
}

// prefix returns the common prefix of the span's keys, which lets Badger skip tables.
func (p span) prefix() []byte {
	n := 0
	for n < len(p.lo) && n < len(p.hi) && p.lo[n] == p.hi[n] {
		n++
	}
	return p.lo[:n]
}

// scanFunc is the callback of Batch.Scan.
type scanFunc = func(key, value []byte) (more bool, err error)

// walkFunc is the callback of Batch.Walk.
type walkFunc = func(key, value []byte) (to []byte, more bool, err error)

// rowFunc is a walkFunc that also receives delete markers.
type rowFunc = func(key, value []byte, marker bool) (to []byte, more bool, err error)

// walkRows calls fn for the rows of a span of a view.
func (e *engine) walkRows(v view, p span, fn rowFunc) (err error) {
	if len(p.hi) > 0 && bytes.Compare(p.lo, p.hi) >= 0 {
		return nil
	}
	if err := e.begin(); err != nil {
		return err
	}
	defer e.end()
	calling := false
	defer e.recoverPanic(&calling, &err)
	m, err := newMergeIterator(e.checked, v, p)
	if err != nil {
		return e.fatal.raise(err)
	}
	defer func() {
		e.rowsScanned.Add(m.rows)
		m.close()
	}()
	for m.next() {
		if !p.legacy && isLegacy(m.key) {
			continue
		}
		if err := e.checkChecksums(); err != nil {
			return err
		}
		var value []byte
		if !p.keysOnly {
			if value, err = e.resolve(v, m.key, m.value); err != nil {
				return err
			}
		}
		calling = true
		to, more, err := fn(m.key, value, m.marker)
		calling = false
		if err != nil || !more {
			return err
		}
		if to != nil {
			m.skip(to)
		}
	}
	if m.err != nil {
		return e.fatal.raise(m.err)
	}
	return e.checkChecksums()
}

// openBadger opens Badger and converts a panic to an error.
func (e *engine) openBadger(o badger.Options) (err error) {
	defer badgerx.Recover("", &err)
	e.db, err = badger.Open(o)
	return err
}

// closeBadger closes Badger, unless that could append to a MANIFEST whose update has failed.
func (e *engine) closeBadger() (err error) {
	if err := e.fatal.check(); errors.Is(err, badgerx.ErrManifest) {
		return err
	}
	defer badgerx.Recover("", &err)
	return e.db.Close()
}

// writeThrough commits writes to Badger as one transaction. Sorted keys make it faster.
func (e *engine) writeThrough(writes run) (err error) {
	if err := e.space.beginWrite(writes); err != nil {
		return err
	}
	defer e.space.endWrite()
	e.commits.lock()
	defer e.commits.unlock()
	if err := e.fatal.check(); err != nil {
		return err
	}
	defer e.recoverPanic(nil, &err)
	txn := e.db.NewTransaction(true)
	defer txn.Discard()
	if err := fillTxn(txn, writes); err != nil {
		return err
	}
	return txn.Commit()
}

// writeAll writes rows in order, in as few transactions as they need.
func (e *engine) writeAll(rows run) error {
	for len(rows) > 0 {
		var txn bufferTable
		for txn.keys < len(rows) && txn.fits(rows[txn.keys].size(), 1, e.limits) {
			txn.bytes += rows[txn.keys].size()
			txn.keys++
		}
		if err := e.writeThrough(rows[:txn.keys]); err != nil {
			return err
		}
		rows = rows[txn.keys:]
	}
	return nil
}

// fillTxn adds writes to a Badger transaction.
func fillTxn(txn *badger.Txn, writes run) error {
	entries := make([]badger.Entry, 0, len(writes)+1)
	sets := make([]*badger.Entry, 0, len(writes)+1)
	for _, w := range writes {
		if w.deleted {
			if err := txn.Delete(w.key); err != nil {
				return err
			}
			continue
		}
		entries = append(entries, badger.Entry{Key: w.key, Value: w.value})
		sets = append(sets, &entries[len(entries)-1])
	}
	if len(sets) == 0 { // see "Recovery" in doc.go
		sets = append(sets, &badger.Entry{Key: witnessKey, Value: witnessValue})
	}
	return badgerx.SetInOrder(txn, sets)
}

// readTxn starts a read-only Badger transaction. It waits for Badger commits in flight.
func (e *engine) readTxn() (txn *badger.Txn, err error) {
	defer e.recoverPanic(nil, &err)
	return e.db.NewTransaction(false), nil
}

func (e *engine) releaseView(v view) {
	e.release(v.base)
	v.files.Release()
}

// release drops a reference to a base. After Close it leaves the transaction alone.
func (e *engine) release(b *base) {
	if b.refs.Add(-1) == 0 && e.reads.begin() {
		b.txn.Discard()
		e.bases.Delete(b)
		e.reads.end()
	}
}

// readsBelow reports whether a base is open that does not see a Badger version.
func (e *engine) readsBelow(version uint64) bool {
	for b := range e.bases.Range {
		if b.(*base).txn.ReadTs() < version {
			return true
		}
	}
	return false
}
