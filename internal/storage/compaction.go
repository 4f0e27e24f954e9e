package storage

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"

	"kahuna/internal/storage/badgerx"
)

// compactor runs forced compactions, one at a time.
//
// A deleted key's space is freed only when compaction carries its tombstone down to the level of
// the key. Badger compacts a level only when it is too large, and tombstones are small: those for
// all 1 KiB values of a level fit in the level above. Deleting everything may therefore free
// nothing, so a caller that has deleted much data calls ForceCompaction.
//
// A compaction keeps what an open snapshot sees, and may carry that into the last level, which Badger never compacts by itself.
// A forced compaction therefore rewrites the last level too. If an older snapshot was open, it runs again once that has closed.
type compactor struct {
	*engine
	buffer  *writeBuffer
	running chanMutex // held during a forced compaction
	// repeatAt is the Badger version of the last forced compaction that an older snapshot has held back, or 0.
	repeatAt atomic.Uint64
}

// repeatPollInterval is how often the compactor checks whether it can repeat a compaction.
const repeatPollInterval = 500 * time.Millisecond

// compactionCloseWait is how long Close waits for a forced compaction, which Badger cannot cancel.
const compactionCloseWait = 2 * time.Second

// ForceCompaction starts a forced compaction in the background, which frees the disk space of
// deleted keys and rewrites most of the store. It returns false if one is already running, the disk
// is too full for it, or the store is closing or has failed.
func (s *Store) ForceCompaction() bool {
	r := s.compactor
	if !r.tryStart() {
		return false
	}
	go func() {
		heldAt := r.flatten()
		mustRepeat := heldAt > 0 && r.repeatAt.Swap(heldAt) == 0
		r.running.unlock()
		if mustRepeat {
			r.repeat()
		}
	}()
	return true
}

// tryStart acquires running if a forced compaction can start now.
func (r *compactor) tryStart() bool {
	if r.begin() != nil {
		return false
	}
	defer r.end()
	if !r.space.leavesHeadroom(0) && !(r.hasLowerLevels() && r.space.canCompact()) {
		return false
	}
	select {
	case r.running <- struct{}{}:
		return true
	default:
		return false
	}
}

// repeat runs one forced compaction when no snapshot is older than repeatAt.
func (r *compactor) repeat() {
	for r.pause(repeatPollInterval) {
		version := r.repeatAt.Load()
		if r.readsBelow(version) || !r.tryStart() {
			continue
		}
		due := r.repeatAt.CompareAndSwap(version, 0)
		if due {
			r.flatten()
		}
		r.running.unlock()
		if due {
			return
		}
	}
}

// flatten compacts all levels into one. If a snapshot keeps data that was deleted before, it returns a version that
// this snapshot does not see. Otherwise it returns 0. The caller holds running.
func (r *compactor) flatten() (heldAt uint64) {
	var err error
	defer r.recoverPanic(nil, &err)
	before, _ := r.treeBytes()
	if !r.space.leavesHeadroom(0) { // Make room for the memtables first.
		err = r.db.Flatten(1)
	}
	if err == nil && r.space.leavesHeadroom(0) {
		heldAt, err = r.flattenAll()
	}
	if err != nil {
		// There was nothing to compact, another compaction interfered, or the store is closing. No
		// data is lost.
		r.fatal.log.Debug().Err(err).Msg("forced compaction did not complete")
	}
	after, _ := r.treeBytes()
	r.fatal.log.Info().Int64("before_bytes", before).Int64("after_bytes", after).Msg("forced compaction finished")
	return heldAt
}

// flattenAll is flatten for a disk that has room for the memtables.
func (r *compactor) flattenAll() (heldAt uint64, err error) {
	if err := r.buffer.flush(); err != nil {
		return 0, err
	}
	if err := r.touchLastLevel(); err != nil {
		return 0, err
	}
	version := r.buffer.flushedVersion()
	if err := r.rotateMemtables(); err != nil {
		return 0, err
	}
	if r.readsBelow(version) {
		heldAt = version
	}
	return heldAt, r.db.Flatten(1)
}

// touchLastLevel writes one key of each table of the last level again, without changing it. Flatten rewrites only the
// tables that a key from above falls into. It always raises the base's version, because Badger keeps the old versions that
// the version of an open transaction has replaced.
func (r *compactor) touchLastLevel() error {
	tables, err := r.listTables()
	if err != nil {
		return err
	}
	r.buffer.writing.lock()
	defer r.buffer.writing.unlock()
	if err := r.buffer.renewBase(); err != nil { // The base must have all writes, including those of a pass over the copies.
		return err
	}
	v := r.buffer.newView()
	defer r.releaseView(v)
	writes := []*write{{key: witnessKey, value: witnessValue}}
	for _, t := range tables {
		key := y.ParseKey(t.Left)
		if Kind(key[0]) == KindFormat { // The version of the copies' marker has a meaning.
			key = y.ParseKey(t.Right)
		}
		if t.Level < r.db.Opts().MaxLevels-1 || Kind(key[0]) == KindFormat {
			continue
		}
		value, exists, err := r.getBase(v.base, key)
		if err != nil {
			return err
		}
		writes = append(writes, &write{key: key, value: value, deleted: !exists})
	}
	if err := r.writePadding(writes...); err != nil {
		return err
	}
	return r.buffer.renewBase()
}

// stop prevents further compactions and waits for the running one. It returns false on timeout, and
// Badger must then not be closed.
func (r *compactor) stop() bool {
	select {
	case r.running <- struct{}{}:
		return true
	case <-time.After(compactionCloseWait):
		return false
	}
}

// paddingKey is written to fill a memtable and deleted immediately afterwards.
var paddingKey = []byte{byte(KindFormat), 2}

// rotateMemtables flushes all memtables to tables until Flatten will compact them. Flatten does
// nothing if all tables are in level 0, unless there are enough to trigger a compaction.
func (r *compactor) rotateMemtables() error {
	// Each table of padding takes space twice: in level 0 and in the claim of its compaction.
	padding := 2 * int64(r.db.Opts().NumLevelZeroTables+1) * r.space.tableBytes()
	if !r.hasLowerLevels() && !r.space.leavesHeadroom(padding) {
		return r.compactLevel0()
	}
	for {
		if err := r.rotateMemtable(); err != nil {
			return err
		}
		if first := r.db.Levels()[0].NumTables; first == 0 || r.hasLowerLevels() || first > r.db.Opts().NumLevelZeroTables {
			return nil
		}
	}
}

func (r *compactor) hasLowerLevels() bool {
	return slices.ContainsFunc(r.db.Levels()[1:], func(l badger.LevelInfo) bool { return l.NumTables > 0 })
}

// compactLevel0 flushes the memtables and compacts level 0 without padding, as a side effect of
// DB.DropPrefix. Badger blocks reads and fails writes meanwhile, so this is only for a small store
// on a nearly full disk.
func (r *compactor) compactLevel0() error {
	if err := r.buffer.flush(); err != nil {
		return err
	}
	// DropPrefix does nothing unless a key has the prefix. The witness outlives it; see doc.go.
	if err := r.writePadding(&write{key: witnessKey, value: witnessValue}, &write{key: paddingKey}); err != nil {
		return err
	}
	if err := r.buffer.renewBase(); err != nil {
		return err
	}
	r.commits.lock()
	defer r.commits.unlock()
	return r.db.DropPrefix(paddingKey)
}

// rotateMemtable pads the active memtable until Badger flushes it, because a few tombstones in it
// may cover much data. Badger has no API to force a flush.
func (r *compactor) rotateMemtable() error {
	if err := r.buffer.flush(); err != nil {
		return err
	}
	full, err := r.newestMem()
	if err != nil {
		return err
	}
	for now := full; now == full; {
		if err := r.writePadding(&write{key: paddingKey, value: make([]byte, r.limits.valueBytes)}); err != nil {
			return err
		}
		now, err = r.newestMem()
		if err != nil {
			return err
		}
	}
	if err := r.writePadding(&write{key: paddingKey, deleted: true}); err != nil {
		return err
	}
	// Compaction keeps what an open transaction can see, and the base predates these writes.
	if err := r.buffer.renewBase(); err != nil {
		return err
	}
	return r.awaitTable(full)
}

// writePadding writes directly to Badger, unless the store is closing.
func (r *compactor) writePadding(writes ...*write) error {
	if err := r.admit(r.writes); err != nil {
		return err
	}
	defer r.writes.end()
	var all run
	for _, w := range writes {
		all = append(all, newRunEntry(w))
	}
	if err := r.writeAll(all); err != nil {
		return r.fatal.raise(err)
	}
	return nil
}

func (r *compactor) newestMem() (id int, err error) {
	mems, _, err := badgerx.ListFiles(r.dir)
	for _, m := range mems {
		id = max(id, int(m.ID))
	}
	return id, err
}

// awaitTable waits until a memtable is flushed and its log deleted. The wait is bounded, because a
// reader may keep the log alive.
func (r *compactor) awaitTable(id int) error {
	for range memtablePollsMax {
		mems, _, err := badgerx.ListFiles(r.dir)
		if err != nil || !slices.ContainsFunc(mems, func(m badgerx.MemFile) bool { return int(m.ID) == id }) {
			return err
		}
		if !r.pause(memtablePollInterval) {
			return cmp.Or(r.fatal.check(), ErrClosed)
		}
	}
	return nil
}

const (
	memtablePollInterval = 50 * time.Millisecond
	memtablePollsMax     = 200
)
