package storage

import (
	"slices"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// readersLooks is how often DropTables looks whether those who read from before have ended.
const readersLooks = 10

// DropTables gives most of the space of a range back to the disk, as RocksDB's DeleteFilesInRange does, and tells how many bytes. Unlike Reclaim it
// writes nothing anew, and so needs no room. All keys in [lo, hi) must have been deleted, and nobody may write there meanwhile.
//
// It removes the tables of the last level that lie in the range. Nobody sees that: the deletions above them are made durable first, and nothing is
// removed while somebody reads from before those.
func (s *Store) DropTables(lo, hi []byte) (freed int64, err error) {
	if err := s.admit(s.writes); err != nil {
		return 0, err
	}
	defer s.writes.end()
	within := span{lo: lo, hi: hi}
	if len(s.droppable(within)) == 0 {
		return 0, nil
	}
	if err := s.Checkpoint(nil); err != nil {
		return 0, err
	}
	if ended, err := s.awaitReaders(); !ended {
		return 0, err
	}
	resume, ok := s.pauseCompactions()
	if !ok {
		return 0, nil
	}
	defer resume()
	tables := s.droppable(within)
	for _, t := range tables {
		freed += t.Size()
	}
	if err := lastLevelOf(s.db).replace(tables, nil); err != nil {
		return 0, s.faults.raise(err)
	}
	return freed, nil
}

// droppable are the tables of the last level in a span, but for those by which Open knows what was flushed (doc.go).
func (s *Store) droppable(p span) []*table.Table {
	flushed := s.flushedVersion()
	return slices.DeleteFunc(lastLevelOf(s.db).tables(), func(t *table.Table) bool {
		return !p.holds(y.ParseKey(t.Smallest())) || !p.holds(y.ParseKey(t.Biggest())) || t.MaxVersion() >= flushed
	})
}

// awaitReaders waits a moment for the end of all who don't see what is committed now.
func (s *Store) awaitReaders() (ended bool, err error) {
	version, err := s.newVersion()
	if err == nil {
		_, err = s.newVersion() // the store's own base is a reader too
	}
	for i := 0; i < readersLooks && err == nil; i++ {
		if oldestRead(s.db) >= version {
			return true, nil
		}
		err = s.pause()
	}
	return false, err
}
