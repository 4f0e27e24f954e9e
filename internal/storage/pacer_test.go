package storage

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
)

func TestPacer(t *testing.T) {
	interval := tableIntervalMax(tableBytes)
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		var tables atomic.Int64
		var exempt atomic.Bool
		ended := make(chan struct{})
		compact := func(n int) {
			for range n {
				p.await(tableBytes, func() bool { return !exempt.Load() }, ended)
				tables.Add(1)
			}
		}
		expect := func(when string, want int64) {
			t.Helper()
			if synctest.Wait(); tables.Load() != want {
				t.Errorf("%s: %d tables, want %d", when, tables.Load(), want)
			}
		}
		p.grant(100*tableBytes, tableBytes)
		p.grant(tableBytes, tableBytes)
		go compact(20)
		go compact(20)
		expect("after flushes without a compaction", 2)
		p.grant(5*tableBytes/2, tableBytes)
		expect("after a flush", 4)
		p.grant(tableBytes/2, tableBytes)
		expect("after a small flush", 5)
		for range 10 {
			time.Sleep(interval)
			synctest.Wait()
			p.noteCommit()
		}
		expect("with few writes", 15)
		time.Sleep(quietIntervals * interval)
		expect("after the writes have ended", 40)
		p.noteCommit()
		go compact(10)
		expect("after the next commit", 41)
		exempt.Store(true)
		time.Sleep(interval)
		expect("during an exemption", 50)
		exempt.Store(false)
		p.noteCommit()
		go compact(5)
		close(ended)
		expect("while the store closes", 55)
	})
}

func TestCompactionRatioRisesWithTheDebt(t *testing.T) {
	const memtable = 32 << 20
	ratio := func(level0, base int64) int64 {
		return compactionRatio([]badger.LevelInfo{
			{Size: level0 * memtable}, {Size: base * memtable, TargetSize: 8 * memtable}, {Size: 1 << 40},
		}, memtable)
	}
	if idle, level0, base := ratio(0, 8), ratio(12, 8), ratio(12, 16); idle != 2 || level0 != 10 || base != 18 {
		t.Errorf("the ratio is %d without debt, %d with a large level 0, and %d with a large base level too", idle, level0, base)
	}
}

func TestExemptionsFromPacing(t *testing.T) {
	for name, exempt := range map[string]func(*testing.T, *Store, *fakeDisk){
		"little disk space": func(_ *testing.T, s *Store, d *fakeDisk) {
			d.size.Store(d.used() + s.Headroom() + testMemTable)
		},
		"forced compaction": func(t *testing.T, s *Store, _ *fakeDisk) {
			done, _ := s.compactor.tryStart()
			t.Cleanup(func() { close(done) })
		},
		"near a write stall": func(t *testing.T, s *Store, _ *fakeDisk) {
			// Compactions start on a timer, and no time passes while level 0 grows.
			for s.db.Levels()[0].NumTables < s.badgerOptions.NumLevelZeroTablesStall-stallMargin {
				fillLevel0(t, s, 1)
				synctest.Wait()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := &fakeDisk{dir: disktest.Dir(t)}
			synctest.Test(t, func(t *testing.T) {
				d.size.Store(1000 * testMemTable)
				s := mustOpen(t, d.options())
				t.Cleanup(func() { must(t, s.Close()) })
				if !s.paced() {
					t.Error("compactions are not paced in an empty store")
				}
				if exempt(t, s, d); s.paced() {
					t.Error("compactions are paced")
				}
			})
		})
	}
}

func TestCommitResumesPacing(t *testing.T) {
	s := openTest(t, t.TempDir())
	s.pacer.quiet.Store(quietIntervals)
	if set(t, s, "key", "value"); s.pacer.quiet.Load() != 0 {
		t.Error("the pacer has not noticed the commit")
	}
}
