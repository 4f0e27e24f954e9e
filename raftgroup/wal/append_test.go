package wal

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// Append returns at once. Its callbacks run in call order, when the entries are readable and before
// a later call returns.
func TestAppendDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gt := gate{open: make(chan struct{})}
		o := options(t.TempDir())
		o.Sync = func(f *os.File) error { gt.wait(f); return nil }
		l := open(t, o)
		g := l.Group(1)
		gt.closed.Store(true)
		var ends []int
		for i, batch := range [][]*raft.Log{run(1, 2, 1, 10), nil, run(3, 3, 1, 10), run(4, 9, 1, 10)} {
			last := uint64(0)
			if len(batch) > 0 {
				last = batch[len(batch)-1].Index
			}
			check(t, g.Append(batch, func(err error) {
				check(t, err)
				if _, got := g.bounds(); got < last {
					t.Errorf("call %d ended before entry %d could be read", i, last)
				}
				ends = append(ends, i)
			}))
		}
		wantBounds(t, g, 0, 0)
		if err := g.Append(run(11, 11, 1, 10), nil); !errors.Is(err, ErrNotContiguous) {
			t.Fatal(err)
		}
		later := make(chan error, 1)
		go func() { later <- g.Set([]byte("term"), []byte("2")) }()
		synctest.Wait()
		if !slices.Equal(ends, []int{1}) {
			t.Fatal("ended before the disk had them:", ends)
		}
		gt.closed.Store(false)
		close(gt.open)
		check(t, <-later)
		if !slices.Equal(ends, []int{1, 0, 2, 3}) {
			t.Fatal(ends)
		}
		wantBounds(t, g, 1, 9)
		check(t, l.Close())
	})
}

// An append on a full disk ends with ErrNoSpace before any later call is accepted.
func TestAppendOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk fullDisk
		o := options(t.TempDir())
		o.SegmentBytes = 8 << 10
		o.Sync = disk.sync
		l := open(t, o)
		synctest.Wait()
		disk.full.Store(true)
		g := l.Group(1)
		next := fillUp(t, g)
		var end error
		check(t, g.Append(run(next, next+2, 1, 400), func(err error) { end = err }))
		check(t, g.Set([]byte("term"), []byte("2")))
		if !errors.Is(end, ErrNoSpace) {
			t.Fatal(end)
		}
		wantBounds(t, g, 1, next-1)
		check(t, l.Close())
	})
}
