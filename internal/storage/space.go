package storage

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/storage/badgerx"
)

// spaceGuard keeps Badger from writing to a full disk. Badger writes memtable logs and tables
// through sparse memory-mapped files, so the kernel reports a full disk with SIGBUS, which kills
// the process.
//
// Work that needs space therefore claims it first, and waits until the disk has that much free in
// addition to all other claims and to the tables that full memtables will become:
//
//   - A Badger transaction claims one table if it may fill the memtable.
//   - A compaction claims the largest input that any compaction could have. Badger removes the
//     input only after it has written all output.
//
// Waiting is the last resort, because commits block once the write buffer is full. The owner of the
// store should stop accepting data while less than Store.Headroom is free.
type spaceGuard struct {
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
func (g *spaceGuard) tableBytes() int64 { return g.memtableBytes / 4 * 5 }

// margin is left free by every claim. It covers one transaction and the small files.
func (g *spaceGuard) margin() int64 { return g.memtableBytes / 4 }

// memtables returns the ID of the active memtable, and the space for the tables of the full ones.
func (g *spaceGuard) memtables() (active uint64, flushBytes int64) {
	mems, _, err := badgerx.ListFiles(g.dir)
	if err != nil || len(mems) == 0 {
		return g.active, memTablesMax * g.tableBytes()
	}
	return mems[len(mems)-1].ID, int64(len(mems)-1) * g.tableBytes()
}

// has reports whether the disk has n bytes free. A disk that cannot be measured counts as empty.
func (g *spaceGuard) has(n int64) bool {
	if g.free == nil {
		return true
	}
	free, err := g.free()
	return err != nil || free >= uint64(n)
}

// claimed returns the sum of the claims of the running compactions. The caller holds mu.
func (g *spaceGuard) claimed() (n int64) {
	for _, claim := range g.compactions {
		n += claim
	}
	return n
}

// fits reports whether n bytes and the margin are free in addition to the pending flushes and the
// running compactions. The caller holds mu.
func (g *spaceGuard) fits(n int64) bool {
	_, flushes := g.memtables()
	return g.has(n + g.margin() + flushes + g.claimed())
}

// retry calls try until it returns true. After Store.StopWaiting it stops the store instead of
// waiting.
func (g *spaceGuard) retry(work string, try func() bool) error {
	for waited := false; ; waited = true {
		if try() {
			if waited {
				g.fatal.log.Info().Str("work", work).Msg("the store has disk space again")
			}
			return nil
		}
		if !waited {
			g.fatal.log.Warn().Str("work", work).Msg("the store is waiting for disk space; free space on the disk of the data directory")
		}
		select {
		case <-time.After(spaceRetryInterval):
		case <-g.interrupted:
			return g.fatal.halt(ErrNoSpace)
		case <-g.fatal.raised:
			return g.fatal.check()
		}
	}
}

// beginWrite claims the space for a Badger transaction. If it returns nil, the caller must call
// endWrite. A transaction that cannot cause a flush needs only its own size, so that a node on a
// nearly full disk can still take the checkpoint that it needs to start.
func (g *spaceGuard) beginWrite(writes run) error {
	if g.free == nil {
		return nil
	}
	size := int64(memtableEntryOverhead) * 2 // the witness key and the commit marker
	for _, w := range writes {
		size += int64(len(w.key) + len(w.value) + memtableEntryOverhead)
	}
	return g.retry("write", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		active, flushes := g.memtables()
		if active != g.active {
			g.active, g.filled = active, g.recent
		}
		need := size + smallFilesBytes
		if g.filled+size >= g.flushAt {
			need = g.tableBytes() + g.margin()
		}
		if !g.has(need + flushes + g.claimed()) {
			return false
		}
		if g.writers++; g.writers == 1 {
			g.recent = 0
		}
		g.filled, g.recent = g.filled+size, g.recent+size
		return true
	})
}

func (g *spaceGuard) endWrite() {
	if g.free != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.writers--
	}
}

// beforeTable blocks a compaction until it may write its next table. The first call claims the
// space for all tables, so a waiting compaction normally occupies none. Later calls wait only if
// another program has taken the claimed space.
func (g *spaceGuard) beforeTable(worker int) {
	<-g.opened
	try := func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if _, running := g.compactions[worker]; running {
			return g.has(g.margin())
		}
		claim := g.inputs.Largest(g.db, 0)
		ok := g.fits(claim + int64(min(g.writers, 1))*g.tableBytes())
		if ok {
			g.compactions[worker] = claim
		}
		return ok
	}
	if g.retry("compaction", try) == nil {
		return
	}
	// The store has stopped. A compaction cannot be cancelled, so it ends only if there is space.
	for !try() {
		time.Sleep(spaceRetryInterval)
	}
}

// compactionDone releases the claim of a compaction.
func (g *spaceGuard) compactionDone(worker int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.compactions, worker)
}

// canFlush reports whether there is space to flush all memtables, as Badger does when it closes.
func (g *spaceGuard) canFlush() bool {
	return g.leavesMargin(g.tableBytes())
}

func (g *spaceGuard) headroom() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, flushes := g.memtables()
	return g.margin() + flushes + g.tableBytes() + g.inputs.Largest(g.db, g.memtableBytes)
}

// leavesHeadroom reports whether the headroom is still free after allocating n bytes.
func (g *spaceGuard) leavesHeadroom(n int64) bool { return g.has(n + g.headroom()) }

// leavesMargin reports whether the work in progress still fits after allocating n bytes.
func (g *spaceGuard) leavesMargin(n int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fits(n + int64(min(g.writers, 1))*g.tableBytes())
}

// canCompact reports whether the largest compaction could start now.
func (g *spaceGuard) canCompact() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fits(g.inputs.Largest(g.db, 0))
}

// checkOpen returns ErrNoSpace unless Badger can create its files and flush the memtable logs that
// it finds. It flushes them one at a time and deletes each afterwards.
func (g *spaceGuard) checkOpen() error {
	mems, _, err := badgerx.ListFiles(g.dir)
	if err != nil {
		return err
	}
	need := int64(smallFilesBytes)
	for _, m := range mems {
		need = max(need, smallFilesBytes+m.Size+m.Size/10)
	}
	if !g.has(need) {
		return fmt.Errorf("%w: opening %s needs %d free bytes; free that much and start again", ErrNoSpace, g.dir, need)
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
