package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kahuna/internal/base/fs/diskfree"
	"kahuna/internal/base/fs/fsync"
)

// Open opens or creates the log in o.Dir and verifies all of it. If it returns *CorruptError,
// *LostTailError or ErrNewerFormat, it has changed nothing. After the first two, the node's
// replicas must be recreated.
func Open(o Options) (*Log, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := fsync.MkdirAll(o.Dir); err != nil {
		return nil, err
	}
	if err := diskfree.OverwriteInPlace(o.Dir); err != nil {
		o.Logger.Warn().Err(err).Msg("cannot turn off copy-on-write for the write-ahead log; a full disk may stop the node")
	}
	numbers, temps, err := list(o.Dir)
	if err != nil {
		return nil, err
	}
	m, err := openOrCreateWatermark(o, len(numbers))
	if err != nil {
		return nil, err
	}
	l := newLog(o, m)
	if err := l.recover(numbers, temps); err != nil {
		l.closeFiles()
		return nil, err
	}
	go l.write()
	go (&maintainer{log: l}).run()
	return l, nil
}

// Exists reports whether dir holds a log, or a part of one.
func Exists(dir string) (bool, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		_, isSegment := parseSegmentName(f.Name())
		return isSegment || f.Name() == watermarkName
	}), err
}

// list returns the segment numbers in ascending order and the paths of temporary files.
func list(dir string) (numbers []uint64, temps []string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range files {
		if strings.HasSuffix(f.Name(), tempSuffix) {
			temps = append(temps, filepath.Join(dir, f.Name()))
		} else if n, ok := parseSegmentName(f.Name()); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, temps, nil
}

// recover verifies the whole log first. Only then does it clear a torn write and remove unused
// files.
func (l *Log) recover(numbers []uint64, temps []string) error {
	begin, _ := slices.BinarySearch(numbers, l.watermark.current.first)
	leftovers := numbers[:begin]
	if err := l.openSegments(numbers[begin:]); err != nil {
		return err
	}
	r := &replay{log: l}
	if err := r.run(); err != nil {
		return err
	}
	if err := r.check(); err != nil {
		return err
	}
	if err := r.zeroTornWrite(); err != nil {
		return err
	}
	l.durable, l.seq = r.last, r.last+1
	if r.torn != nil {
		l.seq++ // Skip the sequence of the torn batch.
	}
	for _, n := range leftovers {
		temps = append(temps, segmentPath(l.o.Dir, n))
	}
	if err := l.removeUnused(temps, r.current); err != nil {
		return err
	}
	l.requeue()
	return l.syncRecovered()
}

// openSegments opens the segments, verifies their headers and checks that none is missing.
func (l *Log) openSegments(numbers []uint64) error {
	for i, n := range numbers {
		if want := l.watermark.current.first + uint64(i); n != want {
			return &CorruptError{Segment: want, Reason: "segment is missing"}
		}
		s, err := openSegment(l.o.Dir, n)
		if err != nil {
			return err
		}
		l.segs = append(l.segs, s)
		// Only the current segment can hold an unsynced batch, and it is one of the last two.
		if i >= len(numbers)-2 {
			dropCache(s.f)
		}
	}
	return nil
}

// removeUnused removes the given files and surplus empty segments. The segment with the last batch
// becomes the current one, followed by at most one empty segment.
func (l *Log) removeUnused(files []string, current int) error {
	if len(l.segs) > current+2 {
		for _, s := range l.segs[current+2:] {
			files = append(files, segmentPath(l.o.Dir, s.number))
			s.f.Close()
		}
		l.segs = l.segs[:current+2]
	}
	for i := len(files) - 1; i >= 0; i-- { // newest first, so that a crash leaves no gap
		if err := removeFile(files[i]); err != nil {
			return err
		}
	}
	if len(l.segs) > current+1 {
		l.next, l.segs = l.segs[current+1], l.segs[:current+1]
	}
	return nil
}

// syncRecovered makes the replayed data durable, because its writer may have crashed before the
// sync. It also clears the clean flag before anything is written.
func (l *Log) syncRecovered() error {
	if len(l.segs) == 0 {
		s, err := createSegment(l.o, l.watermark.current.first)
		if err != nil {
			return classify(err)
		}
		l.segs = append(l.segs, s)
	}
	if err := l.o.Sync(l.current().f); err != nil {
		return fmt.Errorf("syncing log segment %d: %w", l.current().number, err)
	}
	if err := l.o.syncDir(); err != nil {
		return err
	}
	if err := l.watermark.save(watermark{seq: l.durable, first: l.watermark.current.first}); err != nil {
		return fmt.Errorf("writing the log watermark: %w", err)
	}
	l.mayCollect = true
	l.currentRoom = l.current().room()
	return nil
}

// CheckFormat returns an error that wraps ErrNewerFormat if the log in dir has a newer format. It
// changes nothing, and leaves all other problems, including a missing directory, to Open.
func CheckFormat(dir string) error {
	numbers, _, err := list(dir)
	if err != nil {
		return nil // Open creates the directory or reports the problem.
	}
	if m, err := openWatermark(Options{Dir: dir}); err == nil {
		m.f.Close()
	} else if errors.Is(err, ErrNewerFormat) {
		return err
	}
	for _, n := range numbers {
		s, err := openSegment(dir, n)
		if errors.Is(err, ErrNewerFormat) {
			return err
		}
		if err == nil {
			s.f.Close()
		}
	}
	return nil
}
