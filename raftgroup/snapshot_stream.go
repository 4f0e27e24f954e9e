package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot stream is a sequence of frames: length (4 bytes, little endian), CRC-32C of the data
// (4 bytes), data. A frame of length 0 ends the stream. Its checksum covers all data, and the total
// length (8 bytes) follows it. A stream that is truncated at any point is therefore detected.
const (
	frameHeaderBytes = 8
	frameDataMax     = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	errStreamCut     = errors.New("snapshot stream ended early")
	errStreamCorrupt = errors.New("snapshot stream is corrupt")
)

// frameWriter reads src and returns it as frames. It returns an error of src without an end frame.
type frameWriter struct {
	src   io.Reader
	buf   []byte // one frame
	rest  []byte // the unread part of buf
	sum   uint32
	total uint64
	ended bool
}

func newFrameWriter(src io.Reader) *frameWriter {
	return &frameWriter{src: src, buf: make([]byte, frameHeaderBytes+frameDataMax)}
}

func (f *frameWriter) Read(p []byte) (int, error) {
	if len(f.rest) == 0 {
		if f.ended {
			return 0, io.EOF
		}
		if err := f.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.rest)
	f.rest = f.rest[n:]
	return n, nil
}

func (f *frameWriter) next() error {
	n, err := io.ReadFull(f.src, f.buf[frameHeaderBytes:])
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}
	if n == 0 {
		f.ended = true
		f.rest = binary.LittleEndian.AppendUint64(f.header(0, f.sum), f.total)
		return nil
	}
	data := f.buf[frameHeaderBytes : frameHeaderBytes+n]
	f.sum = crc32.Update(f.sum, castagnoli, data)
	f.total += uint64(n)
	f.header(uint32(n), crc32.Checksum(data, castagnoli))
	f.rest = f.buf[:frameHeaderBytes+n]
	return nil
}

func (f *frameWriter) header(length, sum uint32) []byte {
	binary.LittleEndian.PutUint32(f.buf, length)
	binary.LittleEndian.PutUint32(f.buf[4:], sum)
	return f.buf[:frameHeaderBytes]
}

// copyFrames copies the data of a frame stream to w until the end frame. It writes only data whose
// checksum it has verified.
func copyFrames(w io.Writer, src io.Reader) error {
	buf := make([]byte, frameDataMax)
	var sum uint32
	var total uint64
	for {
		var header [frameHeaderBytes]byte
		if err := readWhole(src, header[:]); err != nil {
			return err
		}
		length, want := binary.LittleEndian.Uint32(header[:]), binary.LittleEndian.Uint32(header[4:])
		if length == 0 {
			return checkEnd(src, want == sum, total)
		}
		if length > frameDataMax {
			return fmt.Errorf("%w: a frame of %d bytes, limit %d", errStreamCorrupt, length, frameDataMax)
		}
		data := buf[:length]
		if err := readWhole(src, data); err != nil {
			return err
		}
		if crc32.Checksum(data, castagnoli) != want {
			return errStreamCorrupt
		}
		sum = crc32.Update(sum, castagnoli, data)
		total += uint64(length)
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
}

func checkEnd(src io.Reader, sumFits bool, total uint64) error {
	var tail [8]byte
	if err := readWhole(src, tail[:]); err != nil {
		return err
	}
	if !sumFits || binary.LittleEndian.Uint64(tail[:]) != total {
		return errStreamCorrupt
	}
	switch n, err := io.ReadFull(src, tail[:1]); {
	case n > 0:
		return fmt.Errorf("%w: trailing bytes", errStreamCorrupt)
	case err != io.EOF:
		return err
	}
	return nil
}

func readWhole(src io.Reader, p []byte) error {
	_, err := io.ReadFull(src, p)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return errStreamCut
	}
	return err
}

// sizedReader sets req.Size when it reaches the end of a snapshot. Raft requires exactly Size
// bytes, but reads the field only afterwards and on the same goroutine. The sender therefore need
// not know the size in advance.
type sizedReader struct {
	src io.Reader
	req *raft.InstallSnapshotRequest
	n   int64
}

func (s *sizedReader) Read(p []byte) (int, error) {
	n, err := s.src.Read(p)
	s.n += int64(n)
	if err == io.EOF {
		s.req.Size = s.n
	}
	return n, err
}

// idleReader cancels a stalled transfer. It allows idleTimeout between two reads, and installTimeout
// after the last one for the receiver to install the snapshot.
type idleReader struct {
	src   io.Reader
	timer *time.Timer
	mux   *mux
}

func (r *idleReader) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	if err == io.EOF {
		r.timer.Reset(r.mux.installTimeout)
	} else {
		r.timer.Reset(r.mux.idleTimeout)
	}
	return n, err
}
