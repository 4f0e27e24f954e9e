package storage

import (
	"errors"
	"slices"
	"syscall"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/storage/badgerx"
	"kahuna/internal/storage/history"
)

const (
	// scrubPause precedes each pass over the files.
	scrubPause = time.Minute
	// scrubBytesPerSecond is the average rate at which a pass reads.
	scrubBytesPerSecond = 1 << 20
)

// scrubLoop verifies the tables and history files until the store closes or fails. Badger's reads verify
// neither a file's index and Bloom filter nor the framing of a block's checksum, and miss keys if those
// are damaged.
func (e *engine) scrubLoop() {
	for e.pause(scrubPause) {
		for _, t := range e.listTables() {
			if !e.afterScrub(int64(t.OnDiskSize), e.scrub(t.ID)) {
				return
			}
		}
		for size, err := range history.Verify(e.dir) {
			if !e.afterScrub(size, err) {
				return
			}
		}
	}
}

// afterScrub stops the store if a file is damaged or the disk cannot read it, and otherwise pauses in
// proportion to its size. Other errors, such as a deleted file or a lack of descriptors, say nothing
// about the content.
func (e *engine) afterScrub(size int64, err error) (more bool) {
	_, damaged := errors.AsType[*DamagedError](err)
	if (damaged || errors.Is(err, syscall.EIO)) && e.begin() == nil {
		_ = e.fatal.raise(err)
		e.end()
	}
	return e.pause(time.Duration(size) * time.Second / scrubBytesPerSecond)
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

// listTables returns nothing if the store has closed or failed.
func (e *engine) listTables() []badger.TableInfo {
	if e.begin() != nil {
		return nil
	}
	defer e.end()
	return e.db.Tables()
}

// scrub verifies a table that listTables has returned, unless a compaction has replaced it since.
func (e *engine) scrub(id uint64) error {
	if err := e.begin(); err != nil {
		return err
	}
	defer e.end()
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
