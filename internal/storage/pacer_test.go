package storage

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"
)

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		var tables atomic.Int64
		ended := make(chan struct{})
		compact := func(n int) {
			for range n {
				p.await(ended)
				tables.Add(1)
			}
		}
		expect := func(when string, want int64) {
			t.Helper()
			if synctest.Wait(); tables.Load() != want {
				t.Errorf("%s: %d tables, want %d", when, tables.Load(), want)
			}
		}
		compact(3)
		expect("without load", 3)
		p.grant(2)
		go compact(10)
		go compact(10)
		expect("after a flush", 5)
		time.Sleep(paceWait / 2)
		p.grant(3)
		time.Sleep(paceWait - time.Nanosecond)
		expect("after another flush", 8)
		time.Sleep(time.Nanosecond)
		expect("after the load has ended", 23)
		p.grant(1)
		go compact(5)
		close(ended)
		expect("while the store closes", 28)
	})
}

func TestPermitsRiseWithTheCompactionDebt(t *testing.T) {
	const memtable = 32 << 20
	permits := func(tableBytes int64, level0, base int) int {
		return compactionPermits([]badger.LevelInfo{
			{NumTables: level0, Size: int64(level0) * memtable}, {Size: int64(base) * memtable, TargetSize: 8 * memtable}, {Size: 1 << 40},
		}, &badger.Options{MemTableSize: memtable, BaseTableSize: tableBytes, NumLevelZeroTablesStall: 25}, memtable)
	}
	idle, level0, base := permits(tableBytes, 0, 8), permits(tableBytes, 12, 8), permits(tableBytes, 12, 16)
	if idle != 1 || level0 <= idle || base <= level0 {
		t.Errorf("%d permits without debt, %d with a large level 0, %d with a large base level too", idle, level0, base)
	}
	if small := permits(tableBytes/4, 12, 8); small != 4*level0 {
		t.Errorf("%d permits for tables of a quarter of the size, want %d", small, 4*level0)
	}
	if n := permits(tableBytes, 25-stallMargin, 8); n != 0 {
		t.Errorf("%d permits near a write stall, want no pacing", n)
	}
}
