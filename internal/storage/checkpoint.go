package storage

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/storage/badgerx"
)

// checkpointer makes the store durable and records how far in the CHECKPOINT file.
type checkpointer struct {
	*engine
	buffer *writeBuffer
	boot   string
	// running is held during a checkpoint. It guards mems.
	running chanMutex
	// mems is how far each memtable log has been read.
	mems []badgerx.MemExtent
}

// Checkpoint makes durable everything that was committed before it calls capture. capture may be
// nil, and may read the store to record that position. Later commits may become durable too. Once
// Checkpoint returns nil, no crash or power failure takes the store back to an earlier state.
// Concurrent checkpoints run one at a time. On a full disk, Checkpoint waits for space.
//
// Checkpoint does not use DB.Sync, which blocks readers and syncs only the active memtable's log
// and the (empty) value log. It syncs every memtable log itself; on Linux, fsync covers mapped
// pages.
func (s *Store) Checkpoint(capture func()) error {
	select {
	case <-s.ended:
		return ErrClosed
	case <-s.fatal.raised:
		return s.fatal.check()
	case s.checkpointer.running <- struct{}{}:
		defer s.checkpointer.running.unlock()
	}
	err := s.checkpointer.run(capture)
	if err == nil {
		err = s.checkChecksums()
	}
	if err != nil {
		return s.fatal.raise(err)
	}
	return nil
}

func (c *checkpointer) run(capture func()) error {
	if capture != nil {
		capture()
	}
	live := c.buffer.live.capture()
	if err := c.buffer.flush(); err != nil {
		return err
	}
	flushed := c.buffer.flushedVersion()
	// Read most of the logs while flushes continue, so that capture blocks them only briefly.
	if _, err := c.readMems(false); err != nil {
		return err
	}
	extents, size, err := c.capture()
	if err != nil {
		return err
	}
	for _, m := range extents {
		// A missing file was flushed to a table, which is durable.
		if err := fsync.Sync(filepath.Join(c.dir, badgerx.MemName(m.ID))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// Badger may still be syncing its last record
	if err := fsync.Sync(filepath.Join(c.dir, badger.ManifestFilename)); err != nil {
		return err
	}
	if err := fsync.Sync(c.dir); err != nil { // covers newly created *.mem files
		return err
	}
	if err := c.fatal.check(); err != nil {
		return err
	}
	stopped := c.space.retry("checkpoint", func() bool {
		err = writeCheckpoint(c.dir, &checkpoint{boot: c.boot, manifest: size, mems: extents})
		return !lacksSpace(err)
	})
	if err := cmp.Or(stopped, err); err != nil {
		return err
	}
	c.buffer.live.checkpointed(live, flushed)
	return nil
}

// capture returns the lengths of the memtable logs and of MANIFEST at one moment between Badger
// commits.
func (c *checkpointer) capture() ([]badgerx.MemExtent, int64, error) {
	c.commits.lock()
	defer c.commits.unlock()
	size, err := badgerx.ManifestBytes(c.dir)
	if err != nil {
		return nil, 0, err
	}
	extents, err := c.readMems(true)
	return extents, size, err
}

// readMems continues reading all memtable logs. If quiescent is set, no write is in progress, so
// each log must end with a complete transaction.
func (c *checkpointer) readMems(quiescent bool) ([]badgerx.MemExtent, error) {
	files, _, err := badgerx.ListFiles(c.dir)
	if err != nil {
		return nil, err
	}
	var extents []badgerx.MemExtent
	for _, m := range files {
		extent, _ := findExtent(c.mems, m.ID)
		there, err := badgerx.ReadMem(c.dir, m, &extent, quiescent)
		if err != nil {
			return nil, err
		}
		if there && extent.First != 0 {
			extents = append(extents, extent)
		}
	}
	c.mems = extents
	return extents, nil
}

func writeCheckpoint(dir string, c *checkpoint) error {
	return fsync.WriteFile(filepath.Join(dir, checkpointFile), c.encode())
}
