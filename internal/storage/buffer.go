package storage

import (
	"slices"
	"sync"
	"sync/atomic"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/storage/history"
	"kahuna/internal/storage/liveindex"
)

// writeBuffer holds the commits that are not in Badger yet. Commits go to the active table. When
// that is large enough, it is frozen and flushed to Badger as one sorted transaction, while commits
// continue in a new active table. A table holds only whole commits, so Badger always holds a prefix
// of the commits of all partitions.
//
// Readers see active on top of frozen on top of base, a Badger transaction that sees everything
// flushed and dropped from the buffer, apart from the filed versions in files. They all change
// together under mu, so a view of them is a consistent snapshot.
//
// Each table holds at most MaxBatchBytes. A commit that does not fit in active waits until frozen
// has been flushed.
type writeBuffer struct {
	*engine
	dead    *DeadSpans
	live    *liveKeys
	history *historyFiles
	values  *valueFiles
	copies  *Copies
	// writing is held while a flush writes to Badger, and by other work that writes what it has read from the base.
	writing chanMutex

	mu           sync.RWMutex
	active       *bufferTable
	frozen       *bufferTable // nil unless a flush is in progress
	frozenCount  uint64       // number of tables ever frozen
	flushedCount uint64       // number of tables ever flushed
	base         *base
	files        *history.Set
	floors       history.Floors

	flushed  chan struct{}   // closed when frozen has been flushed
	flushing taskgroup.Group // the goroutine that flushes frozen
}

// base is a read-only Badger transaction, shared by all readers that started while it was the
// newest.
type base struct {
	txn  *badger.Txn
	refs atomic.Int64
}

// view is a consistent state of the store. It must be released.
type view struct {
	runs []run // newest first
	base *base
	dead deadList
	live liveindex.View
	// copied is set if the copies in base are complete, apart from those of the writes in runs.
	copied bool
	// files holds the filed versions that are not in runs, and the chunks that base points to. floors applies to both kinds of versions.
	files  *history.Set
	floors history.Floors
	// idle, if it is not nil, keeps the iterator of the last forward scan of files for the next one.
	idle *atomic.Pointer[history.Iterator]
}

// renewBase replaces the base by a transaction that sees everything flushed.
func (p *writeBuffer) renewBase() error {
	txn, err := p.readTxn()
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.adopt(txn)
	return nil
}

// adopt makes txn the base unless the current base is newer, because an older transaction may not
// see what was since dropped from the buffer. It releases the other transaction at once: while that is
// open, compaction cannot drop keys deleted after it started. The caller holds mu.
func (p *writeBuffer) adopt(txn *badger.Txn) {
	next := &base{txn: txn}
	next.refs.Store(1)
	p.bases.Store(next, nil)
	old := p.base
	if old == nil || old.txn.ReadTs() <= txn.ReadTs() {
		p.base = next
	} else {
		old = next
	}
	if old != nil {
		p.release(old)
	}
}

// flushedVersion returns a Badger version that covers all completed flushes.
func (p *writeBuffer) flushedVersion() uint64 {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.base.txn.ReadTs()
}

// newView returns a view of everything committed so far.
func (p *writeBuffer) newView() view {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sortTails()
	v := view{runs: p.active.runs, base: p.base, dead: p.dead.current(), live: p.live.index.View(), files: p.files, floors: p.floors}
	v.copied = p.copies.State() == CopiesComplete
	if p.frozen != nil {
		v.runs = slices.Concat(v.runs, p.frozen.runs)
	}
	v.base.refs.Add(1)
	v.files.Acquire()
	return v
}

// sortTails sorts the tails of both tables. The caller holds mu.
func (p *writeBuffer) sortTails() {
	p.active.sortTail()
	if p.frozen != nil {
		p.frozen.sortTail()
	}
}

// searchedTailMax is the length up to which a point read searches a tail instead of sorting it. That
// needs no exclusive lock, and keeps small commits from each becoming a run.
const searchedTailMax = 256

func (p *writeBuffer) tailsAreShort() bool {
	return len(p.active.tail) <= searchedTailMax && (p.frozen == nil || len(p.frozen.tail) <= searchedTailMax)
}

// find returns the newest buffered write of a key. If there is none it returns a view of the base and the files, which the
// caller must release.
func (p *writeBuffer) find(key []byte) (*write, view) {
	p.mu.RLock()
	if p.tailsAreShort() {
		defer p.mu.RUnlock()
		return p.newest(key)
	}
	p.mu.RUnlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sortTails()
	return p.newest(key)
}

func (p *writeBuffer) newest(key []byte) (*write, view) {
	if w := p.active.find(key); w != nil {
		return w, view{}
	}
	if p.frozen != nil {
		if w := p.frozen.find(key); w != nil {
			return w, view{}
		}
	}
	p.base.refs.Add(1)
	p.files.Acquire()
	return nil, view{base: p.base, files: p.files}
}

// compacted returns the frozen table as one run. It sorts without holding mu, so that readers are
// not blocked, and stores the result for them.
func (p *writeBuffer) compacted(t *bufferTable) run {
	p.mu.Lock()
	own := *t
	own.tail = slices.Clone(t.tail)
	p.mu.Unlock()
	own.compact()
	p.mu.Lock()
	defer p.mu.Unlock()
	*t = own
	return own.runs[0]
}

// commit adds the writes of a batch atomically. It blocks while the buffer is full.
func (p *writeBuffer) commit(own *writeSet) error {
	if err := p.admit(p.writes); err != nil {
		return err
	}
	defer p.writes.end()
	writes := make([]write, len(own.writes))
	for i, w := range own.writes {
		writes[i] = *w
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	catalog, floors, err := p.makeRoom(own)
	if err != nil {
		return err
	}
	if len(catalog) > 0 {
		p.active.put(catalog)
		p.floors = floors
		p.changeFiles(own.files)
	}
	p.dead.committing(writes)
	p.live.committing(writes)
	p.values.deletions.Add(own.deletedChunks)
	p.active.put(writes)
	if p.active.shouldFlush(p.limits) {
		p.active.sortTail() // this may shrink the table: intents and transaction records are soon deleted
	}
	if p.frozen == nil && p.active.shouldFlush(p.limits) {
		p.freeze()
	}
	return nil
}

// makeRoom waits until the active table can take a batch. It returns the batch's writes to the catalog
// of the history files, and the floors after them. Both depend on the commits before it. The caller
// holds mu.
func (p *writeBuffer) makeRoom(own *writeSet) (catalog []write, floors history.Floors, err error) {
	for {
		floors = view{files: p.files, floors: p.floors}.withEdits(own).floors
		catalog = catalogWrites(own.files.Records())
		if len(own.edits) > 0 {
			catalog = append(catalog, catalogWrites(floors.Records(p.floors))...)
		}
		bytes, keys := own.bytes, len(own.writes)+len(catalog)
		for i := range catalog {
			bytes += catalog[i].size()
		}
		switch {
		case len(catalog) > 0 && (bytes+witnessBytes > p.limits.batchBytes || keys+1 > p.limits.batchKeys):
			return nil, nil, ErrTooBig
		case p.active.fits(bytes, keys, p.limits):
			return catalog, floors, nil
		case p.frozen == nil:
			p.freeze()
		default:
			if err := p.awaitFlush(p.flushed); err != nil {
				return nil, nil, err
			}
		}
	}
}

// changeFiles shows a change of the history files to readers, and wakes their compactor. The caller
// holds mu.
func (p *writeBuffer) changeFiles(c history.Change) {
	if !c.Empty() {
		old := p.files
		p.files = old.Apply(c)
		old.Release()
	}
	p.history.wake()
}

// fits reports whether the table, a batch and the witness key fit in one Badger transaction.
func (t *bufferTable) fits(bytes, keys int, l limits) bool {
	return t.bytes+bytes+witnessBytes <= l.batchBytes && t.keys+keys+1 <= l.batchKeys || t.keys == 0
}

// shouldFlush reports whether the table is large enough to flush. A larger table absorbs more
// overwrites, but the remaining quarter lets a running flush finish before commits block.
func (t *bufferTable) shouldFlush(l limits) bool {
	return t.bytes >= l.batchBytes/4*3 || t.keys >= l.batchKeys/4*3
}

// freeze starts a flush of the active table. The caller holds mu, and no table is frozen.
func (p *writeBuffer) freeze() {
	t := p.active
	p.frozen, p.active = t, &bufferTable{}
	p.frozenCount++
	p.flushed = make(chan struct{})
	p.flushing.Go(func() {
		if err := p.flushTable(t); err != nil {
			_ = p.fatal.raise(err)
		}
	})
}

// awaitFlush waits for a flush or a fatal error. The caller holds mu, which is released during the
// wait.
func (p *writeBuffer) awaitFlush(flushed <-chan struct{}) error {
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-flushed:
		return nil
	case <-p.fatal.raised:
		return p.fatal.check()
	}
}

// flush writes everything committed before the call to Badger. It does not wait for later commits,
// because under load it might then never return.
func (p *writeBuffer) flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	until := p.frozenCount
	if p.active.keys > 0 {
		until++
	}
	for p.flushedCount < until {
		if p.frozen == nil {
			p.freeze()
		}
		if err := p.awaitFlush(p.flushed); err != nil {
			return err
		}
	}
	return p.fatal.check()
}

// flushTable writes the frozen table to the history files, the value files and Badger, and drops it.
func (p *writeBuffer) flushTable(t *bufferTable) error {
	if err := p.fatal.check(); err != nil { // Close may have released the directory.
		return err
	}
	writes, files, err := p.history.flush(p.compacted(t))
	if err != nil {
		return err
	}
	p.writing.lock()
	defer p.writing.unlock()
	writes, err = p.values.flush(writes)
	if err != nil {
		return err
	}
	if err := p.writeThrough(writes); err != nil {
		return err
	}
	if err := p.copies.follow(writes); err != nil {
		return err
	}
	txn, err := p.readTxn()
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.adopt(txn)
	p.changeFiles(files)
	p.frozen = nil
	p.flushedCount++
	close(p.flushed)
	return nil
}

// get returns the latest committed value of a key. It does not read the history files.
func (p *writeBuffer) get(key []byte) (value []byte, ok bool, err error) {
	w, v := p.find(key)
	if w != nil {
		return p.bufferedValue(w)
	}
	defer p.releaseView(v)
	return p.getStored(v, key)
}
