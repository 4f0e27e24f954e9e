package wal

import (
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"kahuna/internal/base/round"
)

func TestExpectedCallsShareASync(t *testing.T) {
	const step = round.Gathering / 4
	for name, c := range map[string]struct {
		expected []uint32
		syncs    uint64
		first    time.Duration // until the first call returns
	}{
		"no announcement":  {nil, 3, 0},
		"all arrive":       {[]uint32{1, 2, 3}, 1, 2 * step},
		"one never comes":  {[]uint32{1, 2, 3, 4}, 1, round.Gathering},
		"one is not named": {[]uint32{1, 3}, 1, 2 * step},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l, err := Open(Options{Dir: dir, SegmentBytes: 1 << 20, Logger: zerolog.Nop()})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			before, began := l.Stats().Syncs, time.Now()
			var took [4]time.Duration
			var callers sync.WaitGroup
			l.Expect(c.expected)
			for id := uint32(1); id <= 3; id++ {
				callers.Go(func() {
					if err := l.Group(id).StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
						t.Error(err)
					}
					took[id] = time.Since(began)
				})
				time.Sleep(step)
				if c.expected != nil {
					l.Expect([]uint32{9}) // A further announcement does not prolong the wait.
				}
			}
			callers.Wait()
			if syncs := l.Stats().Syncs - before; syncs != c.syncs || took[1] != c.first {
				t.Errorf("%s: %d syncs, the first after %v; want %d and %v", name, syncs, took[1], c.syncs, c.first)
			}
		})
	}
}

func TestAnnouncementDelaysNoQueuedCall(t *testing.T) {
	const syncTime = round.Gathering / 4
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		slowSync := func(*os.File) error {
			time.Sleep(syncTime)
			return nil
		}
		l, err := Open(Options{Dir: dir, SegmentBytes: 1 << 20, Logger: zerolog.Nop(), Sync: slowSync})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		began := time.Now()
		var callers sync.WaitGroup
		for id := range uint32(2) { // The second call waits for the sync of the first.
			callers.Go(func() {
				if err := l.Group(id).StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		l.Expect([]uint32{9})
		if callers.Wait(); time.Since(began) != 2*syncTime {
			t.Errorf("two calls took %v, want %v", time.Since(began), 2*syncTime)
		}
	})
}
