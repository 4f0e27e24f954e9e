package storage

import (
	"bytes"
	"errors"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"kahuna/internal/base/fsync"
)

// Ingestion puts tables straight into Badger's last level, as RocksDB's IngestExternalFile and Pebble's IngestAndExcise do. All their keys have one
// version, V, and all that the store has from the first to the last of them was deleted before V. What holds:
//
//  1. Reads take the largest version of a key, in whatever level. So the new keys hide the old deletions, though these may lie above them.
//  2. Compaction needs a deletion to lie above all that it hides. The tables have none, and later ones come from above.
//  3. Tables of a level don't overlap. Those in the way are written anew without what they have in the span, which nobody misses when nobody
//     reads below V.
//  4. Open takes a memtable for flushed when the tables have a version as large as its first (doc.go). So nothing is ingested before V is in a
//     flushed memtable. With that, all that was committed before V is durable before the tables are.

// errInTheWay: the tables can't be ingested now, and it may take long until they can.
var errInTheWay = errors.New("storage: a reclaim or a reader is in the way of ingestion")

// ingest makes the tables of a writer part of the store, all or none, durably. The memtable with their version must be full.
func (s *Store) ingest(w *tableWriter, version uint64) (err error) {
	if err := s.admit(s.writes); err != nil {
		return err
	}
	defer s.writes.end()
	defer s.recoverPanic(nil, &err)
	tables, err := w.finish()
	if err != nil {
		return err
	}
	if err := s.awaitFlushed(version); err != nil {
		return err
	}
	resume, ok := s.pauseCompactions()
	if !ok {
		return errInTheWay
	}
	defer resume()
	level, in := lastLevelOf(s.db), extent{y.ParseKey(tables[0].Smallest()), y.ParseKey(tables[len(tables)-1].Biggest())}
	old := slices.DeleteFunc(level.tables(), in.misses)
	if oldestRead(s.db) < version && slices.ContainsFunc(old, in.hasKeyOf) {
		return errInTheWay
	}
	for _, t := range old {
		if err := in.copyAround(w, t); err != nil {
			return err
		}
	}
	return s.replace(level, old, w)
}

// replace puts the tables of a writer in the place of others.
func (s *Store) replace(level lastLevel, old []*table.Table, w *tableWriter) error {
	tables, err := w.finish()
	if err := errors.Join(err, s.checkAlarm(), fsync.Sync(s.dir)); err != nil { // a damaged block has looked like the end of its table
		return err
	}
	if err := level.replace(old, tables); err != nil {
		return s.faults.raise(err)
	}
	return nil
}

// awaitFlushed waits until the memtable with a version has become a table.
func (s *Store) awaitFlushed(version uint64) error {
	for s.flushedVersion() < version {
		if err := s.pause(); err != nil {
			return err
		}
	}
	return nil
}

// flushedVersion is the largest one in any table.
func (s *Store) flushedVersion() (version uint64) {
	for _, t := range s.db.Tables() {
		version = max(version, t.MaxVersion)
	}
	return version
}

// pauseCompactions waits for those under way, and lets none begin until resume. Not ok: a reclaim is under way.
func (s *Store) pauseCompactions() (resume func(), ok bool) {
	s.ingesting <- struct{}{}
	done, ok := s.reclaiming.begin()
	if !ok {
		<-s.ingesting
		return nil, false
	}
	stopCompactions(s.db)
	return func() {
		startCompactions(s.db)
		close(done)
		<-s.ingesting
	}, true
}

// extent is the keys from first to last, with both, in all versions.
type extent struct{ first, last []byte }

// before and behind tell where a key of a table lies.
func (e extent) before(key []byte) bool { return bytes.Compare(y.ParseKey(key), e.first) < 0 }
func (e extent) behind(key []byte) bool { return bytes.Compare(y.ParseKey(key), e.last) > 0 }

func (e extent) misses(t *table.Table) bool { return e.before(t.Biggest()) || e.behind(t.Smallest()) }

func (e extent) hasKeyOf(t *table.Table) bool {
	it := t.NewIterator(table.NOCACHE)
	defer it.Close()
	it.Seek(y.KeyWithTs(e.first, math.MaxUint64))
	return it.Valid() && !e.behind(it.Key())
}

// copyAround makes a table of what t has before the extent, and one of what it has behind.
func (e extent) copyAround(w *tableWriter, t *table.Table) error {
	it := t.NewIterator(table.NOCACHE)
	defer it.Close()
	for it.Rewind(); it.Valid() && e.before(it.Key()); it.Next() {
		w.add(it.Key(), it.Value())
	}
	if err := w.cut(); err != nil {
		return err
	}
	for it.Seek(y.KeyWithTs(e.last, 0)); it.Valid(); it.Next() { // no key has that version, which comes last
		w.add(it.Key(), it.Value())
	}
	return w.cut()
}
