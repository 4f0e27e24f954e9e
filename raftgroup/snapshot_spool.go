package raftgroup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"kahuna/internal/base/fs/fsync"
)

// A spool is a received snapshot that has not replaced the state yet. It consists of the snapshot
// metadata, the stream, and a trailer with the stream's length (8 bytes) and checksum (4 bytes).
// The file gets its final name only when it is complete and durable.

const spoolTrailerBytes = 12

type spoolWriter struct {
	snapshots *snapshotStore
	f         *os.File
	w         *bufio.Writer
	head      int64 // offset of the stream
	size      uint64
	crc       uint32
}

func createSpool(snapshots *snapshotStore, m *snapshotMeta) (*spoolWriter, error) {
	f, err := os.Create(snapshots.spoolPath() + fsync.TempSuffix)
	if err != nil {
		return nil, err
	}
	s := &spoolWriter{snapshots: snapshots, f: f, w: bufio.NewWriterSize(f, 256<<10)}
	head, err := s.w.Write(m.encode())
	if err != nil {
		s.cancel()
		return nil, err
	}
	s.head = int64(head)
	return s, nil
}

func (s *spoolWriter) Write(b []byte) (int, error) {
	if s.snapshots.admitSpool != nil {
		if err := s.snapshots.admitSpool(s.snapshots.cfg.ID, int64(s.size)+int64(len(b))); err != nil {
			return 0, err
		}
	}
	n, err := s.w.Write(b)
	s.size += uint64(n)
	s.crc = crc32.Update(s.crc, castagnoli, b[:n])
	return n, err
}

// finish completes the spool and makes it durable, unless GroupConfig.Admit rejects the stream.
func (s *spoolWriter) finish() error {
	trailer := binary.LittleEndian.AppendUint64(nil, s.size)
	trailer = binary.LittleEndian.AppendUint32(trailer, s.crc)
	_, err := s.w.Write(trailer)
	if err == nil {
		err = s.w.Flush()
	}
	if err == nil && s.snapshots.cfg.Admit != nil {
		err = s.snapshots.cfg.Admit(io.NewSectionReader(s.f, s.head, int64(s.size)))
	}
	return fsync.Publish(s.f, err, s.snapshots.spoolPath())
}

func (s *spoolWriter) cancel() { _ = errors.Join(s.f.Close(), os.Remove(s.f.Name())) }

// spool is a complete spool that is open for reading.
type spool struct {
	f        *os.File
	snapMeta *snapshotMeta
	start    int64 // offset of the stream
	size     int64
}

// openSpool opens a spool and verifies all of it. It returns nil if there is none.
func openSpool(path string) (*spool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s := &spool{f: f}
	if err := s.check(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return s, nil
}

func (s *spool) check() error {
	head := make([]byte, metaMaxBytes)
	n, err := io.ReadFull(s.f, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return err
	}
	m, length, err := decodeSnapshotMeta(head[:n])
	if err != nil {
		return err
	}
	info, err := s.f.Stat()
	if err != nil {
		return err
	}
	s.snapMeta, s.start = m, int64(length)
	s.size = info.Size() - s.start - spoolTrailerBytes
	if s.size < 0 {
		return fmt.Errorf("%w: truncated snapshot", ErrCorrupt)
	}
	return s.checkStream()
}

func (s *spool) checkStream() error {
	sum := crc32.New(castagnoli)
	if _, err := io.Copy(sum, s.stream()); err != nil {
		return err
	}
	var trailer [spoolTrailerBytes]byte
	if _, err := s.f.ReadAt(trailer[:], s.start+s.size); err != nil {
		return err
	}
	if binary.LittleEndian.Uint64(trailer[:]) != uint64(s.size) || binary.LittleEndian.Uint32(trailer[8:]) != sum.Sum32() {
		return fmt.Errorf("%w: length or checksum mismatch in snapshot", ErrCorrupt)
	}
	return nil
}

// stream returns a reader for the snapshot stream.
func (s *spool) stream() io.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(s.f, s.start, s.size), 256<<10)
}

func (s *spool) close() error { return s.f.Close() }
