package storage

import (
	"errors"
	"slices"
	"sync/atomic"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/op"
	"kahuna/internal/storage/badgerx"
	"kahuna/internal/storage/history"
)

// catalogPrefix precedes the keys of the catalog of the history files and value files.
var catalogPrefix = []byte{byte(KindFormat), 3}

// fileRecordBytes is the room that a flush needs in its transaction to list its history file.
const fileRecordBytes = 2 + history.FileRecordBytesMax + badgerx.EntryOverhead

// historyFiles connects package history to the store. It writes the file of each flush, and runs the
// compactor in the background. It implements history.Store.
type historyFiles struct {
	*engine
	store                   *Store
	buffer                  *writeBuffer
	fileBytes, fileBytesMax int64
	fileDir                 *history.Dir
	compactor               *history.Compactor
	// format is the store's format. After Open, only the running flush changes it.
	format atomic.Int32
	// version and inCollection are the options of these names.
	version      func() op.ClusterVersion
	inCollection func(op.Space, []byte) bool

	changed chan struct{} // wakes compactLoop
	stopped chan struct{} // closed when compactLoop and the value collector have exited
}

// open reads the catalog and maps the files. It precedes all commits and views.
func (h *historyFiles) open() error {
	var catalog history.Catalog
	records := span{lo: catalogPrefix, hi: PrefixEnd(nil, catalogPrefix)}
	r := reader{s: h.store, view: view{base: h.buffer.base}}
	err := r.scan(records, func(key, value []byte) (bool, error) {
		err := catalog.Add(history.Record{Key: key[len(catalogPrefix):], Value: value})
		return err == nil, err
	})
	if err != nil {
		return err
	}
	h.fileDir, h.buffer.files, err = history.Open(h.dir, &catalog)
	if err != nil {
		return err
	}
	h.fileDir.Packs = h.packs
	h.buffer.floors, h.compactor = catalog.Floors, history.NewCompactor(h, h.fileDir, h.fileBytes, h.fileBytesMax)
	h.buffer.values.flushed = h.fileDir.NewAppender(h.buffer.values.pace)
	return nil
}

// packs is history.Dir.Packs. Other versions are not packed, because a listing of the past would decompress a pack for each key.
func (h *historyFiles) packs(key, value []byte) bool {
	return h.format.Load() >= valueFormat && h.inCollection != nil && h.inCollection(op.Space(key[1]), value)
}

// run does the background work on the files until the store is closed or fails.
func (h *historyFiles) run() {
	defer close(h.stopped)
	var running taskgroup.Group
	running.Go(newCollector(h.store).run)
	h.compactLoop()
	running.Wait()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// catalogWrites converts records of the catalog to writes.
func catalogWrites(records []history.Record) (all []write) {
	for _, r := range records {
		all = append(all, write{key: slices.Concat(catalogPrefix, r.Key), value: r.Value, deleted: r.Value == nil})
	}
	return all
}

// catalogRun returns the writes that apply a change to the catalog.
func catalogRun(c history.Change) (all run) {
	for _, w := range catalogWrites(c.Records()) {
		all = append(all, newRunEntry(&w))
	}
	return all
}

// flush durably writes the filed versions of a flush to a file. It returns the writes for Badger, which
// list that file in the catalog.
func (h *historyFiles) flush(all run) (rest run, change history.Change, err error) {
	var filed run
	var bytes int64
	rest = make(run, 0, len(all))
	for _, w := range all {
		if w.filed() {
			filed = append(filed, w)
			bytes += int64(w.size())
		} else {
			rest = append(rest, w)
		}
	}
	switch {
	case h.version != nil && h.version() >= op.V11:
		err = h.raiseFormat(valueFormat)
	case len(filed) > 0 || len(all.withPrefix(catalogPrefix)) > 0:
		err = h.raiseFormat(historyFormat)
	}
	if err != nil || len(filed) == 0 {
		return rest, change, err
	}
	rows := func(yield func(key, value []byte) bool) {
		for _, w := range filed {
			if !yield(w.key, w.value) {
				return
			}
		}
	}
	// The index of a table repeats up to all keys.
	err = h.space.writeFile("history file", 2*bytes, func() (err error) {
		change, err = h.fileDir.Flush(rows, bytes)
		return err
	})
	return append(rest, catalogRun(change)...), change, err
}

// raiseFormat keeps builds that do not know a format from opening the store.
func (h *historyFiles) raiseFormat(to int32) error {
	if h.format.Load() >= to {
		return nil
	}
	if err := h.space.writeFile("format", 0, func() error { return writeFormat(h.dir, int(to)) }); err != nil {
		return err
	}
	if err := h.writeFormatKey(byte(to)); err != nil {
		return err
	}
	h.format.Store(to)
	return nil
}

// wake tells the compactor that the files or floors have changed.
func (h *historyFiles) wake() { notify.Send(h.changed) }

// compactLoop runs the compactor until the store is closed or fails.
func (h *historyFiles) compactLoop() {
	for h.Err() == nil {
		worked, err := h.compactOnce()
		if err != nil && !errors.Is(err, ErrClosed) {
			_ = h.fatal.raise(err)
		}
		if worked {
			continue
		}
		select {
		case <-h.changed:
		case <-h.ended:
		case <-h.fatal.raised:
		}
	}
}

func (h *historyFiles) compactOnce() (worked bool, err error) {
	defer h.recoverPanic(nil, &err)
	return h.compactor.Compact()
}

// Current implements history.Store.
func (h *historyFiles) Current() (*history.Set, history.Floors) {
	h.buffer.mu.RLock()
	defer h.buffer.mu.RUnlock()
	h.buffer.files.Acquire()
	return h.buffer.files, h.buffer.floors
}

// Commit implements history.Store. The change passes the write buffer, so it reaches Badger after the
// floors on which it is based.
func (h *historyFiles) Commit(c history.Change) error {
	if err := h.buffer.commit(&writeSet{files: c}); err != nil {
		return err
	}
	return h.store.Checkpoint(nil)
}

// HasRoom implements history.Store.
func (h *historyFiles) HasRoom(bytes int64) bool { return h.space.leavesMargin(bytes) }

// spareMemtables is the free space, in memtables, that a merge of history files leaves above the
// headroom. By default that is the node's reserve, so a merge does not make the node refuse writes.
const spareMemtables = 8

// HasSpareRoom implements history.Store.
func (h *historyFiles) HasSpareRoom(bytes int64) bool {
	return h.space.leavesHeadroom(2*bytes + spareMemtables*h.space.memtableBytes)
}

// Claim implements history.Store.
func (h *historyFiles) Claim(bytes int64) (release func(), ok bool) {
	return h.space.claimFile(bytes, h.space.margin())
}

// Err implements history.Store.
func (h *historyFiles) Err() error {
	if isClosed(h.ended) {
		return ErrClosed
	}
	return h.fatal.check()
}

// FiledDeleted returns how many filed versions the store has deleted from its files since Open.
func (s *Store) FiledDeleted() uint64 { return s.history.compactor.Deleted() }
