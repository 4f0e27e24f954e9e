package storage

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/async/notify"
)

// pacer spreads compactions over the writes that cause them.
//
// Badger compacts level 0 in one burst on up to five goroutines. On a small machine that takes every
// processor for seconds, and clients wait. A compaction therefore pays for each table from a budget.
// Every flush of the write buffer adds to the budget, and adds more as compaction falls behind, so
// that compaction keeps up before Badger stalls writes.
//
// With few writes, compaction continues at a minimum rate. It must not run unpaced then: that would
// slow the writes further, and so keep it unpaced until it has nothing left to do. It runs unpaced only
// while there are no commits at all, so that it uses the pauses between bursts of writes.
type pacer struct {
	// quiet counts how often overdue has fired since the latest commit.
	quiet atomic.Int32

	mu     sync.Mutex
	budget int64 // in bytes
	// overdue fires when the minimum rate calls for another table. It is nil before the first.
	overdue *time.Timer
	// granted is notified by each grant.
	granted notify.Broadcast
}

const (
	// paceBytesPerSecMin is the minimum rate for each processor.
	paceBytesPerSecMin = 8 << 20
	// quietIntervals firings of pacer.overdue span a whole interval without a commit.
	quietIntervals = 2
	// stallMargin is how many tables below Badger's write stall level 0 must stay for pacing.
	stallMargin = 5
)

// compactionRatio returns how many bytes compactions may write for each byte that is flushed. It rises
// by one with each memtable that waits for compaction: in level 0, or above the target size of a lower
// level.
func compactionRatio(levels []badger.LevelInfo, memtableBytes int64) int64 {
	debt := levels[0].Size
	for _, l := range levels[1 : len(levels)-1] {
		debt += max(0, l.Size-l.TargetSize)
	}
	return max(2, debt/memtableBytes-2)
}

// noteCommit resumes pacing after a pause in the writes.
func (p *pacer) noteCommit() { p.quiet.Store(0) }

// grant adds bytes to the budget. At most keep bytes of the old budget remain, so that a compaction
// does not start with a burst.
func (p *pacer) grant(bytes, keep int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.budget = min(p.budget, keep) + bytes
	p.granted.Notify()
}

// await blocks until a compaction may write another table, the writes pause, paced returns
// false, or ended is closed.
func (p *pacer) await(tableBytes int64, paced func() bool, ended <-chan struct{}) {
	for p.quiet.Load() < quietIntervals && paced() {
		granted, overdue := p.take(tableBytes)
		if granted == nil {
			return
		}
		select {
		case <-granted:
		case <-overdue:
			p.quiet.Add(1)
			p.grant(tableBytes, 0)
		case <-ended:
			return
		}
	}
}

// take returns nil if the caller may write a table. Otherwise the caller must wait for one of the
// channels and try again.
func (p *pacer) take(tableBytes int64) (granted <-chan struct{}, overdue <-chan time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.overdue == nil {
		p.overdue = time.NewTimer(0)
	}
	if p.budget >= tableBytes {
		p.budget -= tableBytes
		p.overdue.Reset(tableIntervalMax(tableBytes))
		return nil, nil
	}
	return p.granted.Next(), p.overdue.C
}

// tableIntervalMax returns the time between two tables at the minimum rate.
func tableIntervalMax(tableBytes int64) time.Duration {
	return time.Duration(tableBytes) * time.Second / time.Duration(paceBytesPerSecMin*runtime.GOMAXPROCS(0))
}

// noteFlush lets compactions do their share of the work for a flush of the write buffer.
func (e *engine) noteFlush(bytes int) {
	e.pacer.grant(int64(bytes)*compactionRatio(e.db.Levels(), e.space.flushAt), e.badgerOptions.BaseTableSize)
}

// paced reports whether compactions may be delayed. A delay lets level 0 grow, so it needs spare disk
// space and some distance from a write stall.
func (s *Store) paced() bool {
	stall := s.badgerOptions.NumLevelZeroTablesStall
	return !s.compactor.running() && s.db.Levels()[0].NumTables < stall-stallMargin &&
		s.space.leavesHeadroom(int64(stall)*s.space.flushAt)
}

// beforeTable blocks a compaction until it may write its next table.
func (s *Store) beforeTable(worker int) {
	<-s.space.opened
	s.pacer.await(s.badgerOptions.BaseTableSize, s.paced, s.ended)
	s.space.beforeTable(worker)
}
