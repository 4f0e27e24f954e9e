package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage/liveindex"
)

// Checkpoints and Close save the live index, so that a start need not read the deleted keys, even after a crash:
//
//	[format][since][durable][liveindex.View][CRC-32C 4]
//
// since and durable are Badger versions. Every commit after the view has a version above since. Every commit before
// it has a version of at most durable, and is durable before the file is written. So a key that is live at the next start
// is in the view, or has a version above since. That holds for a file of any age, and after writes by a build that does
// not know the file. The file is only a cache, and is not synced.

const (
	liveFileFormat = 1
	// A checkpoint saves an index above liveFileSmall bytes only after as many bytes of it have changed.
	liveFileSmall = 1 << 20
)

// liveState is a state of the live index on its way to the file.
type liveState struct {
	view    liveindex.View
	since   uint64
	changes uint64
	bytes   int
}

// capture returns the present state.
func (l *liveKeys) capture() liveState {
	p := l.store.buffer
	p.mu.Lock()
	defer p.mu.Unlock()
	return liveState{view: l.index.View(), since: p.base.txn.ReadTs(), changes: l.index.Changes(), bytes: l.index.Bytes()}
}

// checkpointed saves a state that a checkpoint has made durable, if that is worth its cost.
func (l *liveKeys) checkpointed(s liveState, durable uint64) {
	changed := s.changes - l.savedChanges
	due := changed > 0 && (s.bytes <= liveFileSmall || changed >= uint64(s.bytes))
	if due && l.store.space.leavesHeadroom(int64(s.bytes)) {
		l.save(s, durable)
	}
}

func (l *liveKeys) save(s liveState, durable uint64) {
	if len(s.view) == 0 {
		return
	}
	path := filepath.Join(l.store.dir, liveIndexFile)
	temporary := path + ".tmp"
	header := codec.AppendUint(make([]byte, 0, s.bytes), liveFileFormat, s.since, durable)
	err := os.WriteFile(temporary, appendChecksum(s.view.Append(header)), 0o600)
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		_ = os.Remove(temporary) // The next save replaces it otherwise.
		l.store.fatal.log.Warn().Err(err).Msg("failed to save the live index; the next start may be slower")
		return
	}
	l.savedChanges = s.changes
}

// load creates the index, from the file if that is usable.
func (l *liveKeys) load() error {
	path := filepath.Join(l.store.dir, liveIndexFile)
	content, _ := os.ReadFile(path) // An unreadable file counts as damaged.
	d := codec.NewDecoder(cutChecksum(content))
	format, since, durable := d.Uint(), d.Uint(), d.Uint()
	version := l.store.buffer.flushedVersion()
	l.index = liveindex.New(l.bytesMax, livePrefixes...)
	if format != liveFileFormat || durable > version || !l.index.Load(d.Rest()) {
		l.index = liveindex.New(l.bytesMax, livePrefixes...)
		// A file that is ahead of the store would seem usable once the store has reached its version.
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if since == version {
		return nil
	}
	for _, prefix := range livePrefixes {
		if err := l.addNewer(prefix, since); err != nil {
			return l.store.fatal.raise(err)
		}
	}
	return l.dropDeleted()
}

// addNewer sets the keys with a prefix that have a version above since. Badger reads only the tables that have such
// versions. A badgerx.Iterator would verify all others too, as Open has just done.
func (l *liveKeys) addNewer(prefix []byte, since uint64) (err error) {
	defer l.store.recoverPanic(nil, &err)
	it := l.store.buffer.base.txn.NewIterator(badger.IteratorOptions{Prefix: prefix, SinceTs: since})
	defer it.Close()
	for it.Rewind(); it.Valid(); it.Next() {
		key := it.Item().Key()
		err := it.Item().Value(func(value []byte) error {
			l.index.Set(key, l.isLive(key, value, false))
			return nil
		})
		if err != nil {
			return err
		}
	}
	return l.store.checkChecksums()
}

// dropDeleted removes the keys that were deleted after the file was saved. A compaction may have dropped their markers.
func (l *liveKeys) dropDeleted() error {
	snap := l.store.Snapshot()
	defer snap.Close()
	l.index.Clear()
	for lo, hi := range snap.view.live.Ranges() {
		err := snap.WalkLive(lo, hi, op.MaxTimestamp, func(key, value []byte) (Visit, error) {
			l.index.Set(key, l.isLive(key, value, false))
			return Visit{}, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
