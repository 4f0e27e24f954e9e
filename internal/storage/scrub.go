package storage

import (
	"errors"
	"iter"
	"slices"
	"syscall"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/storage/badgerx"
)

const (
	// scrubPause precedes each pass over the files.
	scrubPause = time.Minute
	// The average rates at which the passes read, in bytes per second. The tables and the value files hold the live data, and
	// have passes of their own so that a long history does not delay them.
	tableScrubRate   = 4 << 20
	historyScrubRate = 1 << 20
)

// scrubLoop repeats a pass over some files until the store closes or fails. The pass yields the size and
// the error of each file. Reads verify what they use, so the passes exist to find damage in data that
// nobody reads while other replicas still have it.
func (e *engine) scrubLoop(pass iter.Seq2[int64, error], bytesPerSecond int64) {
	for e.pause(scrubPause) {
		for size, err := range pass {
			if !e.afterScrub(time.Duration(size)*time.Second/time.Duration(bytesPerSecond), err) {
				return
			}
		}
	}
}

// scrubTables is a pass over Badger's tables.
func (e *engine) scrubTables(yield func(size int64, err error) bool) {
	tables, err := e.listTables()
	if err != nil {
		yield(0, err)
	}
	for _, t := range tables {
		if !yield(int64(t.OnDiskSize), e.scrub(t.ID)) {
			return
		}
	}
}

// afterScrub stops the store if a file is damaged or the disk cannot read it, and otherwise pauses. Other
// errors, such as a lack of descriptors, say nothing about the content.
func (e *engine) afterScrub(pause time.Duration, err error) (more bool) {
	_, damaged := errors.AsType[*DamagedError](err)
	if (damaged || errors.Is(err, syscall.EIO)) && e.begin() == nil {
		_ = e.fatal.raise(err)
		e.end()
	}
	return e.pause(pause)
}

// pause waits for a time, and returns false if the store closes or fails first.
func (e *engine) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-e.ended:
	case <-e.fatal.raised:
	}
	return false
}

// listTables returns Badger's tables. Badger reads the index of each, and may panic if that is damaged.
func (e *engine) listTables() (tables []badger.TableInfo, err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.end()
	defer e.recoverPanic(nil, &err)
	return e.db.Tables(), nil
}

// scrub verifies a table that listTables has returned, unless a compaction has replaced it since.
func (e *engine) scrub(id uint64) (err error) {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.end()
	defer e.recoverPanic(nil, &err)
	return e.db.View(func(txn *badger.Txn) error {
		pin := txn.NewIterator(badger.IteratorOptions{}) // Badger deletes no table of an open iterator.
		defer pin.Close()
		if !slices.ContainsFunc(e.db.Tables(), func(t badger.TableInfo) bool { return t.ID == id }) {
			return nil
		}
		_, err := badgerx.VerifyTables(e.dir, []uint64{id})
		return err
	})
}
