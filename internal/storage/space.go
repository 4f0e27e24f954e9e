package storage

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"kahuna/internal/storage/badgerx"
)

// spaceBudget keeps Badger from writing to a full disk. Badger writes memtable logs and tables
// through sparse memory-mapped files, so the kernel reports a full disk with SIGBUS, which kills
// the process.
//
// Work that needs space therefore claims it first, and waits until the disk has that much free in
// addition to all other claims and to the tables that full memtables will become:
//
//   - A Badger transaction claims one table if it may fill the memtable.
//   - A compaction claims the largest input that any compaction could have. Badger removes the
//     input only after it has written all output.
//   - A history file, or an addition to a value file, claims its size. It is not written through a mapping, but it must not take the
//     space that a later claim counts on.
//
// Waiting is the last resort, because commits block once the write buffer is full. The owner of the
// store should stop accepting data while less than Store.Headroom is free.
type spaceBudget struct {
	*engine
	// free measures the free space. If it is nil, nothing ever waits.
	free          func() (uint64, error)
	memtableBytes int64
	flushAt       int64 // see Options.FlushBytes

	opened      chan struct{} // closed when Badger is open
	interrupted chan struct{} // closed by Store.StopWaiting
	interrupt   sync.Once

	mu sync.Mutex
	// writers is the number of Badger transactions in flight. They share one claim.
	writers int
	// filled is an upper bound of the bytes in the memtable with the ID active. recent counts the
	// bytes since the last moment without writers; only they can be in a newer memtable.
	active         uint64
	filled, recent int64
	// compactions holds the claim of each running compaction, by the ID of its worker.
	compactions map[int]int64
	inputs      badgerx.CompactionInputs
	// files is the sum of the claims of the files that are being written.
	files int64
}

const (
	// spaceRetryInterval is how often waiting work measures the free space again.
	spaceRetryInterval = 100 * time.Millisecond
	// memtableEntryOverhead bounds what an entry takes in a memtable besides its key and value.
	memtableEntryOverhead = 160
	// smallFilesBytes covers CHECKPOINT and the files that Badger creates when it opens.
	smallFilesBytes = 64 << 10
)

// tableBytes bounds the table that one memtable becomes. The last transaction may exceed the
// memtable's size by 15%, and a table has an index.
func (b *spaceBudget) tableBytes() int64 { return b.memtableBytes / 4 * 5 }

// margin is left free by every claim. It covers one transaction and the small files.
func (b *spaceBudget) margin() int64 { return b.memtableBytes / 4 }

// memtables returns the ID of the active memtable, and the space for the tables of the full ones.
func (b *spaceBudget) memtables() (active uint64, flushBytes int64) {
	mems, err := b.memLister.List(b.dir)
	if err != nil || len(mems) == 0 {
		return b.active, memTablesMax * b.tableBytes()
	}
	return mems[len(mems)-1].ID, int64(len(mems)-1) * b.tableBytes()
}

// has reports whether the disk has n bytes free. A disk that cannot be measured counts as empty.
func (b *spaceBudget) has(n int64) bool {
	if b.free == nil {
		return true
	}
	free, err := b.free()
	return err != nil || free >= uint64(n)
}

// claimed returns the sum of the claims of the running compactions and files. The caller holds mu.
func (b *spaceBudget) claimed() int64 {
	n := b.files
	for _, claim := range b.compactions {
		n += claim
	}
	return n
}

// fits reports whether n bytes and the margin are free in addition to the pending flushes and the
// claims. The caller holds mu.
func (b *spaceBudget) fits(n int64) bool {
	_, flushes := b.memtables()
	return b.has(n + b.margin() + flushes + b.claimed())
}

// retry calls try until it returns true. After Store.StopWaiting it stops the store instead of
// waiting.
func (b *spaceBudget) retry(work string, try func() bool) error {
	for waited := false; ; waited = true {
		if try() {
			if waited {
				b.fatal.log.Info().Str("work", work).Msg("the store has disk space again")
			}
			return nil
		}
		if !waited {
			b.fatal.log.Warn().Str("work", work).Msg("the store is waiting for disk space; free space on the disk of the data directory")
		}
		select {
		case <-time.After(spaceRetryInterval):
		case <-b.interrupted:
			return b.fatal.halt(ErrNoSpace)
		case <-b.fatal.raised:
			return b.fatal.check()
		}
	}
}

// writeFile calls write once the disk has n bytes that no other work has claimed, and again while it
// fails for lack of space.
func (b *spaceBudget) writeFile(work string, n int64, write func() error) (err error) {
	stopped := b.retry(work, func() bool {
		release, ok := b.claimFile(n, smallFilesBytes)
		if !ok {
			return false
		}
		defer release()
		err = write()
		return !lacksSpace(err)
	})
	return cmp.Or(stopped, err)
}

func lacksSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// claimFile claims n bytes for a file, if that leaves spare bytes free in addition to the work in
// progress. The caller must then call release once it has written the file.
func (b *spaceBudget) claimFile(n, spare int64) (release func(), ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.fits(n + spare - b.margin() + b.writeClaim()) {
		return nil, false
	}
	b.files += n
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.files -= n
	}, true
}

// writeClaim returns the claim that the Badger transactions in flight share. The caller holds mu.
func (b *spaceBudget) writeClaim() int64 { return int64(min(b.writers, 1)) * b.tableBytes() }

// beginWrite claims the space for a Badger transaction. If it returns nil, the caller must call
// endWrite. A transaction that cannot cause a flush needs only its own size, so that a node on a
// nearly full disk can still take the checkpoint that it needs to start.
func (b *spaceBudget) beginWrite(writes run) error {
	if b.free == nil {
		return nil
	}
	size := int64(memtableEntryOverhead) * 2 // the witness key and the commit marker
	for _, w := range writes {
		size += int64(len(w.key) + len(w.value) + memtableEntryOverhead)
	}
	return b.retry("write", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		active, flushes := b.memtables()
		if active != b.active {
			b.active, b.filled = active, b.recent
		}
		need := size + smallFilesBytes
		if b.filled+size >= b.flushAt {
			need = b.tableBytes() + b.margin()
		}
		if !b.has(need + flushes + b.claimed()) {
			return false
		}
		b.writers++
		if b.writers == 1 {
			b.recent = 0
		}
		b.filled, b.recent = b.filled+size, b.recent+size
		return true
	})
}

func (b *spaceBudget) endWrite() {
	if b.free != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.writers--
	}
}

// beforeTable blocks a compaction until it may write its next table. The first call claims the
// space for all tables, so a waiting compaction normally occupies none. Later calls wait only if
// another program has taken the claimed space.
func (b *spaceBudget) beforeTable(worker int) {
	try := func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		if _, running := b.compactions[worker]; running {
			return b.has(b.margin())
		}
		claim := b.inputs.Largest(b.db, 0)
		ok := b.fits(claim + b.writeClaim())
		if ok {
			b.compactions[worker] = claim
		}
		return ok
	}
	if b.retry("compaction", try) == nil {
		return
	}
	// The store has stopped. A compaction cannot be cancelled, so it ends only if there is space.
	for !try() {
		time.Sleep(spaceRetryInterval)
	}
}

// compactionDone releases the claim of a compaction.
func (b *spaceBudget) compactionDone(worker int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.compactions, worker)
}

// canFlush reports whether there is space to flush all memtables, as Badger does when it closes.
func (b *spaceBudget) canFlush() bool {
	return b.leavesMargin(b.tableBytes())
}

func (b *spaceBudget) headroom() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, flushes := b.memtables()
	return b.margin() + flushes + b.tableBytes() + b.inputs.Largest(b.db, b.memtableBytes)
}

// leavesHeadroom reports whether the headroom is still free after allocating n bytes.
func (b *spaceBudget) leavesHeadroom(n int64) bool { return b.has(n + b.headroom()) }

// leavesMargin reports whether the work in progress still fits after allocating n bytes.
func (b *spaceBudget) leavesMargin(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fits(n + b.writeClaim())
}

// canCompact reports whether the largest compaction could start now.
func (b *spaceBudget) canCompact() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fits(b.inputs.Largest(b.db, 0))
}

// checkOpen returns ErrNoSpace unless Badger can create its files and flush the memtable logs that
// it finds. It flushes them one at a time and deletes each afterwards.
func (b *spaceBudget) checkOpen() error {
	mems, _, err := badgerx.ListFiles(b.dir)
	if err != nil {
		return err
	}
	need := int64(smallFilesBytes)
	for _, m := range mems {
		need = max(need, smallFilesBytes+m.Size+m.Size/10)
	}
	if !b.has(need) {
		return fmt.Errorf("%w: opening %s needs %d free bytes; free that much and start again", ErrNoSpace, b.dir, need)
	}
	return nil
}

// Headroom returns the free disk space that the store needs to flush its memtables and then run its
// largest compaction. It returns 0 after Close.
func (s *Store) Headroom() int64 {
	if s.begin() != nil {
		return 0
	}
	defer s.end()
	return s.space.headroom()
}

// CheckSpace returns ErrNoSpace if a Checkpoint might now have to wait for disk space.
func (s *Store) CheckSpace() error {
	if !s.space.canFlush() {
		return ErrNoSpace
	}
	return nil
}

// StopWaiting prepares for Close. From now on, work that would wait for disk space stops the store
// instead: all calls fail with ErrNoSpace, OnFatal is not called, and Close returns nil.
func (s *Store) StopWaiting() { s.space.interrupt.Do(func() { close(s.space.interrupted) }) }

// Halted reports whether the store has stopped because of StopWaiting.
func (s *Store) Halted() bool { return errors.Is(s.fatal.check(), ErrNoSpace) }
