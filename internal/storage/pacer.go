package storage

import (
	"sync"
	"time"

	badger "github.com/dgraph-io/badger/v4"
)

// pacer spreads compactions over the writes that cause them.
//
// Badger compacts level 0 in one burst on up to five goroutines. On a small machine that takes every
// processor for seconds, and clients wait. While the store is under write load, a compaction
// therefore needs a permit for each table. Every flush of the write buffer grants permits, and it
// grants more as compaction falls behind, so that compaction keeps up before Badger stalls writes.
type pacer struct {
	mu      sync.Mutex
	permits int
	// granted is closed by the next grant. It is nil while compactions need no permits.
	granted chan struct{}
}

// paceWait is the time without a flush after which compactions run unpaced.
const paceWait = time.Second

// stallMargin is how many tables below Badger's write stall level 0 must stay for pacing.
const stallMargin = 5

// compactionPermits returns the permits for one flush, or 0 if compactions must not wait. Permits
// rise with the bytes that wait for compaction: those in level 0, and those above the target size of
// a lower level.
func compactionPermits(levels []badger.LevelInfo, o *badger.Options, memtableBytes int64) int {
	if levels[0].NumTables >= o.NumLevelZeroTablesStall-stallMargin {
		return 0
	}
	debt := levels[0].Size
	for _, l := range levels[1 : len(levels)-1] {
		debt += max(0, l.Size-l.TargetSize)
	}
	// Two memtables of debt earn a table of twice the size of a flush, or several smaller ones.
	tablesPerStep := max(1, 2*(o.MemTableSize/8)/o.BaseTableSize)
	return int(max(1, debt/(2*memtableBytes)-1) * tablesPerStep)
}

// grant starts pacing, or continues it, with a number of permits.
func (p *pacer) grant(permits int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake()
	p.permits, p.granted = permits, make(chan struct{})
}

// suspend lets compactions run without permits until the next grant.
func (p *pacer) suspend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wake()
}

// wake requires p.mu.
func (p *pacer) wake() {
	if p.granted != nil {
		close(p.granted)
		p.granted = nil
	}
}

// await blocks until a compaction may write another table, or ended is closed.
func (p *pacer) await(ended <-chan struct{}) {
	for granted := p.take(); granted != nil; granted = p.take() {
		select {
		case <-granted:
		case <-ended:
			return
		case <-time.After(paceWait):
			p.suspend()
		}
	}
}

// take returns nil if the caller may continue, and otherwise a channel to wait for.
func (p *pacer) take() chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.permits == 0 {
		return p.granted
	}
	p.permits--
	return nil
}
