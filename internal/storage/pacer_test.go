package storage

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/testutil/disktest"
)

func TestPaceFollowsTheBacklog(t *testing.T) {
	const quarter = time.Second / 4
	for tables, want := range map[int]time.Duration{0: quarter, 10: quarter, 11: quarter / 2, 13: quarter / 8, 14: 0, 25: 0} {
		if got := pacedInterval([]badger.LevelInfo{{NumTables: tables}, {IsBaseLevel: true, TargetFileSize: 8 << 20}}, 10); got != want {
			t.Errorf("with %d tables in level 0, the interval is %v, want %v", tables, got, want)
		}
	}
}

func TestPaceFollowsTheSizeOfTheOutput(t *testing.T) {
	for full, want := range map[int]time.Duration{0: time.Second / 4, 1: time.Second / 2, 2: time.Second} {
		levels := []badger.LevelInfo{
			{NumTables: 10},
			{IsBaseLevel: true, TargetSize: 1 << 28, TargetFileSize: 8 << 20},
			{TargetSize: 1 << 31, TargetFileSize: 16 << 20},
			{TargetSize: 1 << 34, Size: 1 << 34, TargetFileSize: 32 << 20},
		}
		levels[full].Size = levels[full].TargetSize
		if got := pacedInterval(levels, 10); got != want {
			t.Errorf("while level %d is full, the interval is %v, want %v", full, got, want)
		}
	}
}

func TestPacerSpacesTablesUntilTheyAreUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const urgentAfter = 2500 * time.Millisecond
		began, admitted := time.Now(), make(chan time.Duration, 5)
		p := &pacer{turn: make(chanMutex, 1), interval: func() time.Duration {
			if time.Since(began) >= urgentAfter {
				return 0
			}
			return time.Second
		}}
		var workers sync.WaitGroup
		for range cap(admitted) {
			workers.Go(func() {
				p.beforeTable()
				admitted <- time.Since(began)
			})
		}
		workers.Wait()
		for _, want := range []time.Duration{time.Second, 2 * time.Second, urgentAfter, urgentAfter, urgentAfter} {
			if got := <-admitted; got != want {
				t.Errorf("a table was admitted after %v, want %v", got, want)
			}
		}
	})
}

func TestCompactionIsPacedUnlessItIsNeeded(t *testing.T) {
	d := &fakeDisk{dir: disktest.Dir(t)}
	synctest.Test(t, func(t *testing.T) {
		d.size.Store(1 << 40)
		s := mustOpen(t, d.options())
		defer s.Close()
		fillLevel0(t, s, 6)
		var took time.Duration // Work takes no virtual time, so this counts only pauses.
		for began := time.Now(); !s.compactor.hasLowerLevels() && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
			s.space.mu.Lock()
			took += time.Duration(len(s.space.compactions)) * time.Millisecond
			s.space.mu.Unlock()
		}
		if took < 20*time.Millisecond || took > time.Second {
			t.Errorf("a compaction of five tables has paused for %v", took)
		}
		wantUnpaced := func(why string) {
			if got := s.tableInterval(); got != 0 {
				t.Errorf("%s, the interval is %v", why, got)
			}
		}
		s.compactor.running.lock()
		wantUnpaced("in a forced compaction")
		s.compactor.running.unlock()
		d.size.Store(d.used() + 2*s.Headroom())
		wantUnpaced("on a nearly full disk")
		d.size.Store(1 << 40)
		s.StopWaiting()
		wantUnpaced("before Close")
	})
}
