package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"kahuna/raftgroup"
)

// Frame kinds. See the package comment.
const (
	kindRequest byte = iota + 1
	kindResponse
	kindCancel
	kindData
	kindEnd
	kindAbort
	kindAlive
)

const (
	lengthBytes   = 4
	headerBytes   = lengthBytes + 1 + 8
	sumBytes      = 4
	overheadBytes = headerBytes + sumBytes
	deadlineBytes = 4 // prefix of a request
	statusBytes   = 1 // prefix of a response

	chunkBytes = 64 << 10 // initial allocation for a frame's payload
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type frame struct {
	kind    byte
	id      uint64
	payload []byte
}

// appendFrame appends a frame whose payload is prefix and body.
func appendFrame(b []byte, kind byte, id uint64, prefix, body []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(overheadBytes-lengthBytes+len(prefix)+len(body)))
	b = append(b, kind)
	b = binary.LittleEndian.AppendUint64(b, id)
	b = append(b, prefix...)
	b = append(b, body...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// frameReader reads and verifies frames. It allocates as a frame's bytes arrive, not according to
// the declared length.
type frameReader struct {
	src *bufio.Reader
	max int // frame size limit
	// onLarge, if not nil, is called whenever bytes of a large frame have arrived.
	onLarge func()
}

// notifyingReader calls a function after each read.
type notifyingReader struct {
	src    io.Reader
	notify func()
}

func (r notifyingReader) Read(p []byte) (int, error) {
	defer r.notify()
	return r.src.Read(p)
}

// next returns the next frame. The caller owns the payload, which uses buf if it fits. It returns
// io.EOF if the input ends between frames, and errMalformed for an invalid frame.
func (r *frameReader) next(buf []byte) (frame, error) {
	header, err := r.src.Peek(headerBytes)
	if err != nil {
		if err == io.EOF && len(header) > 0 {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	f := frame{kind: header[lengthBytes], id: binary.LittleEndian.Uint64(header[lengthBytes+1:])}
	length := int64(binary.LittleEndian.Uint32(header)) + lengthBytes
	if length < overheadBytes || length > int64(r.max) {
		return frame{}, fmt.Errorf("%w: %d bytes, expected %d to %d", errMalformed, length, overheadBytes, r.max)
	}
	sum := crc32.Checksum(header, castagnoli)
	_, _ = r.src.Discard(headerBytes) // cannot fail after Peek
	var src io.Reader = r.src
	if r.onLarge != nil && length > raftgroup.LargeBytes {
		src = notifyingReader{src, r.onLarge}
	}
	if f.payload, err = readChunks(src, buf, int(length)-overheadBytes); err != nil {
		return frame{}, err
	}
	want, err := r.src.Peek(sumBytes)
	if err != nil {
		return frame{}, noEOF(err)
	}
	if crc32.Update(sum, castagnoli, f.payload) != binary.LittleEndian.Uint32(want) {
		return frame{}, fmt.Errorf("%w: wrong checksum", errMalformed)
	}
	_, _ = r.src.Discard(sumBytes)
	return f, nil
}

// readChunks reads n bytes, into buf if they fit.
func readChunks(src io.Reader, buf []byte, n int) ([]byte, error) {
	buf = buf[:0]
	for len(buf) < n {
		have := len(buf)
		size := min(n, max(chunkBytes, 2*have))
		if size > cap(buf) {
			buf = append(make([]byte, 0, size), buf...)
		}
		buf = buf[:size]
		if err := readWhole(src, buf[have:]); err != nil {
			return nil, err
		}
	}
	return buf, nil
}

func readWhole(src io.Reader, p []byte) error {
	_, err := io.ReadFull(src, p)
	return noEOF(err)
}

// noEOF turns io.EOF into io.ErrUnexpectedEOF. It does not wrap it, so that errors.Is cannot find
// io.EOF.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
