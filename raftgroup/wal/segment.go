package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"kahuna/internal/base/fs/diskfree"
	"kahuna/internal/base/fs/fsync"
)

const (
	segmentSuffix = ".wal"
	tempSuffix    = ".tmp"
)

// segment is one file of the log. Its number, salt, seed and file are immutable. Only the writer
// modifies the other fields.
type segment struct {
	number uint64
	salt   uint64
	seed   uint32
	size   atomic.Int64 // file size; atomic because Stats reads it
	f      *os.File

	off       int64 // end of the last frame
	live      int   // records that a cell still refers to
	liveBytes int64
}

func (s *segment) room() int64 { return s.size.Load() - s.off }

// addLive adds n live records of a size. s is nil for an empty cell.
func (s *segment) addLive(n int, size uint32) {
	if s != nil {
		s.live += n
		s.liveBytes += int64(n) * int64(size)
	}
}

func segmentPath(dir string, number uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%016x%s", number, segmentSuffix))
}

// parseSegmentName returns the number in a segment's file name.
func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 16, 64)
	return n, err == nil && n > 0
}

// createSegment creates a zero-filled, synced segment.
func createSegment(o Options, number uint64) (*segment, error) {
	h := segmentHeader{number: number, salt: rand.Uint64(), size: uint64(o.SegmentBytes)}
	if err := o.createFile(segmentPath(o.Dir, number), h.encode(), o.SegmentBytes); err != nil {
		return nil, fmt.Errorf("creating log segment %d: %w", number, err)
	}
	return openSegment(o.Dir, number)
}

// createFile durably creates a file of zeros with a header on top. The file gets its final name only
// when it is complete.
func (o Options) createFile(path string, header []byte, zeros int64) error {
	f, err := os.OpenFile(path+tempSuffix, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if zeros > 0 {
		err = o.fill(f, 0, zeros)
	}
	if err == nil {
		err = writeSynced(f, header, 0, o.Sync)
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
		return err
	}
	return o.syncDir()
}

// writeSynced durably writes b at an offset.
func writeSynced(f *os.File, b []byte, off int64, sync func(*os.File) error) error {
	if _, err := f.WriteAt(b, off); err != nil {
		return err
	}
	return sync(f)
}

// fill writes zeros and syncs periodically, so that a batch's sync never waits for the whole
// segment. Its write calls are small because Linux caches a file in units as large as the writes, and
// each later sync processes whole dirty units.
func (o Options) fill(f *os.File, from, to int64) error {
	if err := diskfree.Allocate(f, from, to-from); err != nil {
		return err
	}
	zeros := make([]byte, min(fillWriteBytes, to-from))
	for off := from; off < to; {
		n, err := f.WriteAt(zeros[:min(int64(len(zeros)), to-off)], off)
		if err != nil {
			return err
		}
		off += int64(n)
		filled := off - from
		if filled%fillBytes == 0 || off == to {
			err = o.Sync(f)
		}
		betweenPieces := filled%fsync.PieceBytes == 0 && off < to
		if err == nil && o.afterFill != nil && betweenPieces {
			err = o.afterFill(f, filled)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// grow enlarges an empty segment for an oversized batch. On a full disk it leaves the segment
// unchanged.
func (s *segment) grow(o Options, size int64) error {
	if err := o.fill(s.f, s.size.Load(), size); err != nil {
		return errors.Join(err, s.f.Truncate(s.size.Load()))
	}
	h := segmentHeader{number: s.number, salt: s.salt, size: uint64(size)}
	if _, err := s.f.WriteAt(h.encode(), 0); err != nil {
		return err
	}
	s.size.Store(size)
	return o.Sync(s.f)
}

// openSegment opens an existing segment and checks its header. It changes nothing.
func openSegment(dir string, number uint64) (*segment, error) {
	f, err := os.OpenFile(segmentPath(dir, number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	s, err := readHeader(f, number)
	if err != nil {
		f.Close()
		return nil, err
	}
	return s, nil
}

func readHeader(f *os.File, number uint64) (*segment, error) {
	var b [segmentHeaderBytes]byte
	n, err := f.ReadAt(b[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	h, err := decodeSegmentHeader(b[:n])
	if errors.Is(err, ErrNewerFormat) {
		return nil, err
	}
	if err != nil {
		return nil, &CorruptError{Segment: number, Reason: err.Error()}
	}
	if h.number != number {
		return nil, &CorruptError{Segment: number, Reason: fmt.Sprintf("the header belongs to segment %d", h.number)}
	}
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if h.size < segmentHeaderBytes || st.Size() < int64(h.size) {
		return nil, &CorruptError{Segment: number, Offset: st.Size(), Reason: fmt.Sprintf("file is shorter than %d bytes", h.size)}
	}
	s := &segment{number: number, salt: h.salt, seed: h.seed(), f: f, off: segmentHeaderBytes}
	s.size.Store(st.Size())
	return s, nil
}

// syncDir makes creations, renames and removals in the directory durable.
func (o Options) syncDir() error {
	d, err := os.Open(o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(o.syncDirectory(d), d.Close())
}

// removeFile is like os.Remove but ignores a missing file.
func removeFile(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
