package storage

import (
	"testing"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
)

// levelsOf returns the levels of a store whose last level has the given size, as Badger plans them.
func levelsOf(bytes int64, o badger.Options) []badger.LevelInfo {
	levels := make([]badger.LevelInfo, o.MaxLevels)
	for i := range levels {
		levels[i].Level = i
	}
	for i := len(levels) - 1; i > 0; i-- {
		levels[i].Size, levels[i].IsBaseLevel = bytes, bytes <= o.BaseLevelSize
		if levels[i].IsBaseLevel {
			break
		}
		bytes /= int64(o.LevelSizeMultiplier)
	}
	return levels
}

func TestTablesGrowWithTheStore(t *testing.T) {
	o := Options{FlushBytes: 15500 << 10} // that of the Helm chart
	o.setDefaults()
	sizer := newStore(o).tableSizer
	mappings := func(bytes int64) (n int64) {
		size := int64(0)
		levels := levelsOf(bytes, o.badger(o.limits(), nil))
		for _, level := range levels {
			size *= 2
			if level.IsBaseLevel {
				size = sizer.baseTableBytes(levels)
			}
			if level.Size > 0 {
				n += 2 * level.Size / size
			}
		}
		if size > o.FlushBytes {
			t.Errorf("a store of %d bytes builds tables of %d bytes", bytes, size)
		}
		return n
	}
	if small, large := mappings(32<<20), mappings(320<<20); large > 2*small {
		t.Errorf("ten times the data takes %d mappings instead of %d", large, small)
	}
	if n := mappings(200 << 30); n > 60_000 {
		t.Errorf("200 GiB take %d mappings", n)
	}
}

func TestCompactionsAdaptTheTableSize(t *testing.T) {
	o := testOptions(disktest.Dir(t))
	o.MemTableBytes, o.FlushBytes = 4<<20, 1<<20
	s := mustOpen(t, o)
	defer s.Close()
	const smallest = 4 << 10
	s.tableSizer.mu.Lock()
	s.tableSizer.smallest = smallest
	s.tableSizer.mu.Unlock()
	s.tableSizer.update()
	for round := range 8 {
		b := s.NewBatch()
		for i := range 200 {
			b.Set(benchKey(round+8*i), make([]byte, 2000))
		}
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Checkpoint(func() {}); err != nil {
		t.Fatal(err)
	}
	if !s.ForceCompaction() {
		t.Fatal("nothing was begun")
	}
	s.compactor.running.lock() // waits for the compaction
	s.compactor.running.unlock()
	if size := s.db.Opts().BaseTableSize; size < 8*smallest {
		t.Errorf("tables still have %d bytes", size)
	}
	if used, _ := s.Mappings(); used < 2 || used%2 != 0 {
		t.Errorf("the tables take %d mappings", used)
	}
}
