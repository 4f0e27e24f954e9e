// Package logfile reads and damages write-ahead log files. It implements the format of
// raftgroup/wal independently, because a test that used the product's decoder would share its bugs.
package logfile

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

const (
	segmentHeader = 64
	frameHeader   = 36
	recordHeader  = 13
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Segment is a file of the log.
type Segment struct {
	Path   string
	Frames []Frame

	data []byte
	seed uint32
}

// Frame is the position and sequence number of one batch in a segment.
type Frame struct {
	At, End   int
	Seq, Prev uint64
}

// Read returns the segments of a data directory in order, each with its leading complete frames.
func Read(dir string) (all []*Segment, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "log", "*.wal"))
	if err != nil {
		return nil, err
	}
	slices.Sort(paths)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		s := &Segment{Path: path, data: data}
		if len(data) >= segmentHeader {
			s.seed = crc32.Checksum(data[16:32], castagnoli)
			s.readFrames()
		}
		all = append(all, s)
	}
	return all, nil
}

func (s *Segment) readFrames() {
	at := segmentHeader
	for at+frameHeader <= len(s.data) {
		h := s.data[at : at+frameHeader]
		if binary.LittleEndian.Uint32(h[32:]) != crc32.Update(s.seed, castagnoli, h[:32]) {
			return
		}
		f := Frame{at, at + frameHeader + int(binary.LittleEndian.Uint32(h[24:])), binary.LittleEndian.Uint64(h[8:]), binary.LittleEndian.Uint64(h[16:])}
		if f.End > len(s.data) || !whole(s.data[at+frameHeader:f.End]) {
			return
		}
		s.Frames = append(s.Frames, f)
		at = f.End
	}
}

// whole reports whether a frame's records are complete. A process that is killed while it writes a
// batch omits the last pages.
func whole(records []byte) bool {
	for len(records) > 0 {
		if len(records) < recordHeader {
			return false
		}
		end := recordHeader + int(binary.LittleEndian.Uint32(records[4:]))
		if end > len(records) || binary.LittleEndian.Uint32(records) != crc32.Checksum(records[4:end], castagnoli) {
			return false
		}
		records = records[end:]
	}
	return true
}

// Used returns the offset at which the frames end.
func (s *Segment) Used() int {
	if len(s.Frames) == 0 {
		return segmentHeader
	}
	return s.Frames[len(s.Frames)-1].End
}

// Current returns the segment with the last frame, or nil.
func Current(all []*Segment) *Segment {
	for _, s := range slices.Backward(all) {
		if len(s.Frames) > 0 {
			return s
		}
	}
	return nil
}

// Fullest returns the segment with the most frames.
func Fullest(all []*Segment) *Segment {
	return slices.MaxFunc(all, func(a, b *Segment) int { return len(a.Frames) - len(b.Frames) })
}

// ReadMark returns the log's durable watermark and whether the log was closed cleanly.
func ReadMark(dir string) (durable uint64, clean bool, err error) {
	b, err := os.ReadFile(filepath.Join(dir, "log", "mark"))
	if err != nil {
		return 0, false, err
	}
	return binary.LittleEndian.Uint64(b[16:]), b[12] == 1, nil
}

// TearTail appends a torn batch after the last complete one, as a power cut during a write does.
// It returns false if that cannot have happened: the segment is full, the last batch is already
// torn, or the log was closed cleanly.
func TearTail(r *rand.Rand, dir string) (bool, error) {
	all, err := Read(dir)
	if err != nil {
		return false, err
	}
	s := Current(all)
	if _, clean, err := ReadMark(dir); err != nil || s == nil || clean {
		return false, err
	}
	// A torn batch can also be the first one of the next segment.
	if slices.ContainsFunc(all[slices.Index(all, s)+1:], (*Segment).torn) {
		return false, nil
	}
	last := s.Frames[len(s.Frames)-1]
	torn := s.tornCopy(r, s.Frames[r.IntN(len(s.Frames))], last)
	if last.End+len(torn) > len(s.data) || s.torn() {
		return false, nil
	}
	return true, Overwrite(s.Path, int64(last.End), torn)
}

// torn reports whether bytes follow the complete frames.
func (s *Segment) torn() bool {
	return len(bytes.Trim(s.data[min(s.Used(), len(s.data)):], "\x00")) > 0
}

// sectorBytes is the unit that a disk writes atomically.
const sectorBytes = 512

// tornCopy returns a possibly empty, sector-aligned prefix of a plausible batch after the last one.
func (s *Segment) tornCopy(r *rand.Rand, of, last Frame) []byte {
	b := bytes.Clone(s.data[of.At:of.End])
	binary.LittleEndian.PutUint64(b[8:], last.Seq+1)
	binary.LittleEndian.PutUint64(b[16:], last.Seq)
	binary.LittleEndian.PutUint32(b[32:], crc32.Update(s.seed, castagnoli, b[:32]))
	n := r.IntN(len(b))
	return b[:max(0, n-(last.End+n)%sectorBytes)]
}

// Overwrite overwrites a part of a file.
func Overwrite(path string, at int64, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, at)
	if end := f.Close(); err == nil {
		err = end
	}
	return err
}

// FlipBit flips one bit of a file, usually before its trailing zeros, and returns the position.
func FlipBit(r *rand.Rand, path string) (at int64, bit int, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, 0, err
	}
	used := len(data)
	for used > 1 && data[used-1] == 0 {
		used--
	}
	at, bit = int64(r.IntN(min(len(data), used+used/16+8))), r.IntN(8)
	return at, bit, Overwrite(path, at, []byte{data[at] ^ 1<<bit})
}
