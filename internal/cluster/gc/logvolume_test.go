package gc

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/raftgroup/wal"
)

type fakeLog struct{ unused atomic.Int64 }

func (l *fakeLog) Stats() wal.Stats { return wal.Stats{UnusedBytes: l.unused.Load()} }

func TestLevelsOfLogVolume(t *testing.T) {
	const segment = 64 << 20
	var free uint64
	d := NewDisk(DiskConfig{
		Measure: func() (uint64, error) { return 1 << 40, nil }, MeasureLog: func() (uint64, error) { return free, nil },
		Headroom: func() int64 { return 1 << 30 }, Reserve: 10 << 30, SegmentBytes: segment,
	})
	for _, c := range []struct {
		free   uint64
		unused int64
		want   diskLevel
	}{
		{0, segment / 2, diskOK},
		{segment - 1, segment/2 - 1, diskLow},
		{0, segment / 4, diskVeryLow},
		{0, segment/4 - 1, diskFull},
		{segment, 0, diskOK}, // The store's reserve does not apply.
	} {
		free = c.free
		log := &fakeLog{}
		log.unused.Store(segment)
		d.measureLog(log)
		log.unused.Store(c.unused) // This applies before the next measurement.
		if !d.reached(c.want) || d.reached(c.want+1) || d.StoreLow() {
			t.Errorf("%+v: the disk has another level", c)
		}
		err := d.Check()
		refused := err != nil && strings.Contains(err.Error(), "log volume")
		if refused != (c.want != diskOK) {
			t.Errorf("%+v: Check returns %v", c, err)
		}
	}
}

func TestAwaitLogRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDisk(DiskConfig{MeasureLog: func() (uint64, error) { return 0, nil }, SegmentBytes: 1 << 20})
		log := &fakeLog{}
		d.measureLog(log)
		if d.AwaitLogRoom(t.Context()) == nil {
			t.Error("a volume that stays full has room")
		}
		time.AfterFunc(logRoomTimeout-time.Second, func() { log.unused.Store(1 << 20) })
		if err := d.AwaitLogRoom(t.Context()); err != nil {
			t.Errorf("after a slow truncation: %v", err)
		}
	})
}
