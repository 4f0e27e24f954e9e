package storage

import "testing"

func TestLevel0IsLargeOnlyWithMemoryAndDiskSpace(t *testing.T) {
	for name, c := range map[string]struct {
		flushBytes int64
		free       uint64
		want       int
	}{
		"the defaults":    {0, 4 << 30, 10},
		"a small disk":    {0, 4<<30 - 1, 5},
		"small memtables": {8 << 20, 1 << 40, 5},
	} {
		o := Options{FlushBytes: c.flushBytes, DiskFree: func() (uint64, error) { return c.free, nil }}
		o.setDefaults()
		b := o.badger(o.limits(), nil)
		if b.NumLevelZeroTables != c.want {
			t.Errorf("%s: level 0 has %d tables, want %d", name, b.NumLevelZeroTables, c.want)
		}
		if b.NumLevelZeroTablesStall < 2*b.NumLevelZeroTables {
			t.Errorf("%s: writes stall at %d tables, too soon after the compaction begins", name, b.NumLevelZeroTablesStall)
		}
	}
}
