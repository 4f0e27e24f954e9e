package storage

import (
	"time"

	badger "github.com/dgraph-io/badger/v4"
)

const (
	// pacedRate is the rate of background work that keeps up, in bytes per second. It is a quarter of a common cloud volume's.
	pacedRate = 32 << 20
	// pacedBacklogMax is the backlog from which compactions do not pause.
	pacedBacklogMax = 4
	// pacePoll is the interval at which a paused compaction checks whether it has become urgent.
	pacePoll = 50 * time.Millisecond
)

// pacedTime returns how long some bytes take at pacedRate.
func pacedTime(bytes int64) time.Duration { return time.Duration(bytes) * time.Second / pacedRate }

// pacer spaces the tables that compactions write. Badger would sync a dozen at once, and the syncs of the Raft log would
// wait behind all of them.
type pacer struct {
	// interval returns the current time between two tables.
	interval func() time.Duration
	turn     chanMutex // held during a pause
}

// beforeTable blocks a compaction until its next table is due.
func (p *pacer) beforeTable() {
	p.turn.lock()
	defer p.turn.unlock()
	for waited := time.Duration(0); ; {
		pause := min(p.interval()-waited, pacePoll)
		if pause <= 0 {
			return
		}
		time.Sleep(pause)
		waited += pause
	}
}

// tableInterval is pacer.interval. It returns 0 if a caller waits for the compaction, or the disk needs its space.
func (s *Store) tableInterval() time.Duration {
	awaited := isClosed(s.space.interrupted) || len(s.compactor.running) > 0
	if awaited || !s.history.HasSpareRoom(pacedBacklogMax*s.space.tableBytes()) {
		return 0
	}
	return pacedInterval(s.db.Levels(), s.level0Tables)
}

// pacedInterval doubles the rate for each table by which level 0 exceeds its limit. That backlog also shows if the
// levels below lag, because each compaction of level 0 must then rewrite a larger base level.
func pacedInterval(levels []badger.LevelInfo, level0Tables int) time.Duration {
	backlog := max(levels[0].NumTables-level0Tables, 0)
	if backlog >= pacedBacklogMax {
		return 0
	}
	return pacedTime(outputTableBytes(levels)) >> backlog
}

// outputTableBytes returns the size of the largest tables that a compaction may be writing. Level 0 goes to the base
// level, and a level that has reached its target goes to the next one, whose tables are larger.
func outputTableBytes(levels []badger.LevelInfo) (size int64) {
	for i := 1; i < len(levels); i++ {
		above := levels[i-1]
		aboveIsFull := i > 1 && above.Size >= above.TargetSize
		if levels[i].IsBaseLevel || aboveIsFull {
			size = max(size, levels[i].TargetFileSize)
		}
	}
	return size
}

// CompactionsLag reports whether level 0 exceeds its limit. Background work that writes much should then wait, because
// Badger stalls all writes if that level keeps growing.
func (s *Store) CompactionsLag() bool {
	if s.begin() != nil {
		return false
	}
	defer s.end()
	return s.db.Levels()[0].NumTables > s.level0Tables
}
