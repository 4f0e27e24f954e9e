package wal

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/base/testutil/disktest"
)

// The disk takes no virtual time, so only pauses count.
func TestNextSegmentIsFilledSlowlyUnlessItIsNeeded(t *testing.T) {
	const parts = 96
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(Options{Dir: dir, SegmentBytes: parts * fsync.PieceBytes, Sync: func(*os.File) error { return nil }})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		entry := raft.Log{Term: 1, Data: make([]byte, 256<<10)}
		write := func(entries int) {
			for range entries {
				entry.Index++
				if err := l.Group(1).StoreLog(new(entry)); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		}
		beginSegment := func() {
			for old := l.current(); l.current() == old; {
				write(1)
			}
		}
		awaitNext := func() {
			for synctest.Wait(); l.peekNext() == nil; synctest.Wait() {
				time.Sleep(fillPause)
			}
		}
		for _, c := range []struct {
			name        string
			run         func()
			least, most time.Duration // in pauses
		}{
			{"the start", awaitNext, 0, 0},
			{"a light load", func() { beginSegment(); awaitNext() }, parts - 16, parts},
			{"a heavy load", func() { beginSegment(); write(32); awaitNext() }, 0, 1},
			{"a writer that waits", func() { beginSegment(); beginSegment() }, 0, 0},
			{"another segment", func() { awaitNext(); beginSegment() }, 0, parts},
			{"Close", func() { l.Close() }, 0, 0},
		} {
			began := time.Now()
			c.run()
			if pauses := time.Since(began) / fillPause; pauses < c.least || pauses > c.most {
				t.Errorf("%s has taken %d pauses, want %d to %d", c.name, pauses, c.least, c.most)
			}
		}
	})
}
