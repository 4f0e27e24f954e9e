package storage

import (
	"os"
	"strconv"
	"strings"
	"sync"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/storage/badgerx"
)

// Linux limits the mappings of a process, and the store maps each table twice and each other file once. Files
// therefore grow with the store, as far as the memory for building them allows.

// lastLevelTablesMin is the number of tables from which the tables of the last level grow.
const lastLevelTablesMin = 32

// tableSizer sets the size of the tables of a store that saves memory. As in other stores, the tables of each level
// are twice as large as those of the level above, so that a compaction builds only a few at a time. But Badger would
// double the size of the last level's tables without a limit, and only once for each tenfold growth.
type tableSizer struct {
	*engine
	// smallest and largest bound the size of the last level's tables. Both are 0 if Badger chooses the sizes.
	smallest, largest int64
	mu                sync.Mutex
}

// update adapts the sizes to the levels. It must be called after Badger has opened and after each compaction.
func (t *tableSizer) update() {
	if t.largest == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	badgerx.SetTableSizes(t.db, t.baseTableBytes(t.db.Levels()), 2)
}

// baseTableBytes returns the size of the base level's tables.
func (t *tableSizer) baseTableBytes(levels []badger.LevelInfo) int64 {
	last := levels[len(levels)-1]
	size := t.smallest
	for size < t.largest && last.Size >= size*lastLevelTablesMin {
		size *= 2
	}
	for _, level := range levels {
		if level.IsBaseLevel {
			return size >> (last.Level - level.Level)
		}
	}
	return t.smallest
}

// Mappings returns the number of memory mappings that the store's files take, and the kernel's limit for the
// process. The limit is 0 if it is unknown.
func (s *Store) Mappings() (used, limit int) {
	if s.begin() != nil {
		return 0, 0
	}
	defer s.end()
	files, _ := s.history.Current()
	defer files.Release()
	used = files.Files()
	for _, level := range s.db.Levels() {
		used += 2 * level.NumTables
	}
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count")
	limit, _ = strconv.Atoi(strings.TrimSpace(string(text)))
	return used, limit
}
