package gc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/raftgroup/wal"
)

// logRoomTimeout is how long AwaitLogRoom waits. A truncation takes about two seconds.
const logRoomTimeout = time.Minute

// LogVolume is a measurement of a volume that holds the log but not the store.
type LogVolume struct {
	// Free is the free space of the file system.
	Free uint64
	// Reserve is the free space that the log needs in order to grow, which is one segment.
	Reserve uint64
	// unused is the space that the log has preallocated and not yet written.
	unused uint64
	// log is nil until the log is open.
	log logStats
}

type logStats interface{ Stats() wal.Stats }

// Full reports whether the log cannot grow. The node then truncates it early, and refuses writes only if that does not
// free a segment in time.
func (v LogVolume) Full() bool { return v.Free < v.Reserve }

// Low reports whether the node refuses writes because of this volume.
func (v LogVolume) Low() bool { return v.level() >= diskLow }

// level divides the second half of the log's last segment. The log reserves up to the last eighth for votes and truncations.
func (v LogVolume) level() diskLevel {
	eighth := v.Reserve / 8
	switch {
	case !v.Full() || v.unused >= 4*eighth:
		return diskOK
	case v.unused >= 3*eighth:
		return diskLow
	case v.unused >= 2*eighth:
		return diskVeryLow
	}
	return diskFull
}

// LogVolume returns the last measurement of the log's volume. If the log shares the store's volume, it returns the
// zero value, which is neither full nor low, and false.
func (d *Disk) LogVolume() (v LogVolume, separate bool) {
	last := d.logVolume.Load()
	if last == nil {
		return LogVolume{}, false
	}
	v = *last
	if v.Full() && v.log != nil { // Fast writers can pass all levels between two measurements.
		v.unused = uint64(v.log.Stats().UnusedBytes)
	}
	return v, true
}

// AwaitLogRoom waits until the log can take another segment of writes. It lets a bulk load that outruns the truncation
// pause instead of being refused.
func (d *Disk) AwaitLogRoom(ctx context.Context) error {
	deadline := time.Now().Add(logRoomTimeout)
	for {
		v, _ := d.LogVolume()
		switch {
		case !v.Full() || v.unused >= v.Reserve:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("the log volume has %d free bytes, and a new segment needs %d; enlarge the volume", v.Free, v.Reserve)
		}
		if !clock.Pause(ctx, diskInterval) {
			return ctx.Err()
		}
	}
}

// measureLog measures the log's volume. log is nil if it is not open yet. After an error it keeps the last measurement.
func (d *Disk) measureLog(log logStats) {
	if d.cfg.MeasureLog == nil {
		return
	}
	free, err := d.cfg.MeasureLog()
	if err != nil {
		return
	}
	v := LogVolume{Free: free, Reserve: uint64(d.cfg.SegmentBytes), unused: math.MaxUint64, log: log}
	if log != nil {
		v.unused = uint64(log.Stats().UnusedBytes)
	}
	before := cmp.Or(d.logVolume.Swap(&v), &LogVolume{})
	if v.Full() && !before.Full() {
		d.cfg.Logger.Warn().Uint64("free_bytes", free).Uint64("reserve_bytes", v.Reserve).
			Msg("the log volume has no room for another segment; truncating the log early until space is freed")
	}
	if v.level() != before.level() {
		d.levelChanged("the log volume", v.level(), free, v.Reserve)
	}
}
