package fsync

import (
	"os"
	"time"
)

const (
	// pieceBytes takes 4 ms on a disk of 125 MB/s.
	pieceBytes = 512 << 10
	// spreadRateMin, in bytes per second, bounds the time that a Spreader adds on a slow or saturated disk.
	spreadRateMin = 16 << 20
)

// A Spreader sends the dirty pages of a file to the disk one piece at a time. A sync would queue them all at once, and
// the syncs of the Raft log would wait behind them. A Spreader makes nothing durable, so a sync must follow.
type Spreader struct {
	deadline time.Time
	write    func(off, n int64) error
}

// NewSpreader returns a Spreader for a total number of bytes. It has an effect only on Linux.
func NewSpreader(f *os.File, total int64) Spreader {
	return Spreader{
		deadline: time.Now().Add(time.Duration(total) * (time.Second / spreadRateMin)),
		write:    func(off, n int64) error { return writeBack(f, off, n) },
	}
}

// WriteBack writes a range of the file. It leaves the last piece to the sync, and all others once its time has passed.
// The caller must treat an error like that of a sync, which may not report it again.
func (s Spreader) WriteBack(from, to int64) error {
	for ; to-from > pieceBytes && time.Now().Before(s.deadline); from += pieceBytes {
		if err := s.write(from, pieceBytes); err != nil {
			return err
		}
	}
	return nil
}
