package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type streamWriter struct {
	w   *bufio.Writer
	sum hash.Hash32
	err error
	// live counts the pairs that were written.
	live liveTally
}

func newStreamWriter(w io.Writer) *streamWriter {
	return &streamWriter{w: bufio.NewWriterSize(w, 64<<10), sum: crc32.New(castagnoli)}
}

func (s *streamWriter) raw(b []byte) {
	if s.err == nil {
		s.sum.Write(b)
		_, s.err = s.w.Write(b)
	}
}

func (s *streamWriter) bytes(b []byte) {
	s.raw(binary.AppendUvarint(s.w.AvailableBuffer(), uint64(len(b))))
	s.raw(b)
}

func (s *streamWriter) pair(key, value []byte) {
	s.bytes(key)
	s.bytes(value)
	s.live.add(key, value)
}

func (s *streamWriter) header(magic string, state *State) {
	s.raw([]byte(magic))
	s.bytes(state.encode())
	s.checksum()
}

func (s *streamWriter) checksum() {
	s.raw(binary.BigEndian.AppendUint32(nil, s.sum.Sum32()))
}

func (s *streamWriter) end() error {
	s.checksum()
	if s.err == nil {
		s.err = s.w.Flush()
	}
	return s.err
}

// fieldBytesMax limits a key or value in a stream. The largest are value chunks and transaction
// records.
const fieldBytesMax = 16 << 20

type streamReader struct {
	r   *bufio.Reader
	sum hash.Hash32
	err error
	// live counts the pairs that were read.
	live liveTally

	ingested   bool // the header has ingestedMagic
	one        [1]byte
	key, value []byte // buffers of the last pair
}

func newStreamReader(r io.Reader) *streamReader {
	return &streamReader{r: bufio.NewReaderSize(r, 64<<10), sum: crc32.New(castagnoli)}
}

// ReadByte implements io.ByteReader for reading lengths.
func (s *streamReader) ReadByte() (byte, error) {
	c, err := s.r.ReadByte()
	if err == nil {
		s.one[0] = c
		s.sum.Write(s.one[:])
	}
	return c, err
}

// raw reads n bytes, reusing b if it is large enough.
func (s *streamReader) raw(b []byte, n int) []byte {
	if s.err != nil {
		return nil
	}
	b = slices.Grow(b[:0], n)[:n]
	if _, err := io.ReadFull(s.r, b); err != nil {
		s.err = fmt.Errorf("%w: %w", ErrSnapshot, err)
		return nil
	}
	s.sum.Write(b)
	return b
}

func (s *streamReader) bytes(b []byte) []byte {
	if s.err != nil {
		return nil
	}
	n, err := binary.ReadUvarint(s)
	if err != nil || n > fieldBytesMax {
		s.err = errors.Join(ErrSnapshot, err)
		return nil
	}
	return s.raw(b, int(n))
}

// pair reads a key and its value, which are valid until the next call. The key is empty at the end
// of the stream and after an error.
func (s *streamReader) pair() (key, value []byte) {
	if s.key = s.bytes(s.key); len(s.key) > 0 {
		s.value = s.bytes(s.value)
	}
	if s.err != nil {
		return nil, nil
	}
	s.live.add(s.key, s.value)
	return s.key, s.value
}

// header reads and verifies the header of a stream.
func (s *streamReader) header() (State, error) {
	magic := s.raw(nil, len(snapshotMagic))
	state := s.bytes(nil)
	if err := s.end(); err != nil {
		return State{}, err
	}
	if s.ingested = string(magic) == ingestedMagic; !s.ingested && string(magic) != snapshotMagic {
		return State{}, ErrSnapshot
	}
	return decodeState(state)
}

// end reads a checksum and compares it with that of everything read before.
func (s *streamReader) end() error {
	want := s.sum.Sum32()
	sum := s.raw(nil, 4)
	if s.err == nil && binary.BigEndian.Uint32(sum) != want {
		s.err = ErrSnapshot
	}
	return s.err
}
