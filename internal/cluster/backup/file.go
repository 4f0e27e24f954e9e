package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"kahuna/internal/op"
)

// A file consists of a magic line and frames. A frame is a big-endian 4-byte length, the CRC-32C of
// the content, and the content, whose first byte is the frame type. The last frame is a frameEnd.
const (
	magic = "kahuna backup 2\n"
	// magicV1 starts a file that was written at cluster version 1. Its frames are the same, but its
	// rows have only the name spaces and value formats of that version.
	magicV1       = "kahuna backup 1\n"
	frameHead     = 8
	frameBytesMax = 64 << 20
)

// Frame types. The values are stored, so they must not change.
const (
	frameHeader byte = 1 // A Header as JSON.
	frameRows   byte = 2 // A sequence of op.Row.
	frameMeta   byte = 3 // A metaEntry as JSON.
	frameEnd    byte = 4 // A trailer as JSON.
)

// ErrFile reports that a backup file is invalid or cannot be read or written.
var ErrFile = errors.New("backup file")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the first frame of a backup.
type Header struct {
	ID        op.Timestamp `json:"id"` // The timestamp of the snapshot.
	Since     op.Timestamp `json:"since,omitempty"`
	Cluster   string       `json:"cluster"`
	WallMilli int64        `json:"wall-ms"` // The node's wall clock then, in Unix milliseconds.
}

// metaEntry is an entry of the meta store.
type metaEntry struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

type trailer struct {
	Names int64 `json:"names"`
}

// writer writes a backup file.
type writer struct {
	w     *bufio.Writer
	bytes int64
}

func newWriter(to io.Writer, h *Header, v op.ClusterVersion) (*writer, error) {
	w := &writer{w: bufio.NewWriterSize(to, 1<<20), bytes: int64(len(magic))}
	first := magic
	if v < op.V2 {
		first = magicV1
	}
	if _, err := w.w.WriteString(first); err != nil {
		return nil, err
	}
	return w, w.json(frameHeader, h)
}

func (w *writer) frame(kind byte, content []byte) error {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(content)+1))
	sum := crc32.Update(crc32.Checksum([]byte{kind}, castagnoli), castagnoli, content)
	head = append(binary.BigEndian.AppendUint32(head, sum), kind)
	w.bytes += int64(len(head) + len(content))
	_, err := w.w.Write(head)
	if err == nil {
		_, err = w.w.Write(content)
	}
	return err
}

func (w *writer) json(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return w.frame(kind, b)
}

// end writes the trailer and flushes.
func (w *writer) end(names int64) error {
	if err := w.json(frameEnd, trailer{names}); err != nil {
		return err
	}
	return w.w.Flush()
}

// File is a backup that is open for reading.
type File struct {
	Header
	Path  string
	Bytes int64
	f     *os.File
	r     *bufio.Reader
	names int64
	done  int64 // The bytes read so far.
}

// Open opens a backup and reads its header. It returns ErrFile if the file is not a backup.
func Open(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	b := &File{Path: path, f: f, r: bufio.NewReaderSize(f, 1<<20)}
	if err := b.begin(); err != nil {
		f.Close()
		return nil, err
	}
	return b, nil
}

func (b *File) begin() error {
	info, err := b.f.Stat()
	if err != nil {
		return b.errorf("%w", err)
	}
	b.Bytes = info.Size()
	first := make([]byte, len(magic))
	switch n, _ := io.ReadFull(b.r, first); {
	case string(first) == magic, string(first) == magicV1:
	case info.IsDir():
		return b.errorf("this is a directory; name the file that BACKUP wrote")
	case bytes.HasPrefix(first, []byte("\x1f\x8b")):
		return b.errorf("the file is gzip-compressed; decompress it first")
	case n == len(magic) && bytes.HasPrefix(first, []byte("kahuna backup ")):
		return b.errorf("the format is newer than this version of Kahuna; restore with a newer version")
	default:
		return b.errorf("not a Kahuna backup")
	}
	kind, content, err := b.next()
	if err == nil && (kind != frameHeader || json.Unmarshal(content, &b.Header) != nil) {
		return b.errorf("the header is corrupt")
	}
	return err
}

// Close closes the file.
func (b *File) Close() error { return b.f.Close() }

func (b *File) errorf(format string, args ...any) error {
	return fmt.Errorf("%w %s: %w", ErrFile, b.Path, fmt.Errorf(format, args...))
}

// next reads one frame.
func (b *File) next() (kind byte, content []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(b.r, head[:]); err != nil {
		return 0, nil, b.errorf("the file is truncated; the backup or its copy is incomplete")
	}
	size := binary.BigEndian.Uint32(head[:])
	if size == 0 || size > frameBytesMax {
		return 0, nil, b.errorf("the file is corrupt: invalid frame length %d", size)
	}
	content = make([]byte, size)
	if _, err := io.ReadFull(b.r, content); err != nil {
		return 0, nil, b.errorf("the file is truncated; the backup or its copy is incomplete")
	}
	if crc32.Checksum(content, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return 0, nil, b.errorf("the file is corrupt: checksum mismatch after %d bytes", b.done)
	}
	b.done += frameHead + int64(size)
	return content[0], content[1:], nil
}

// contents calls rows and entry for the remaining frames, and verifies the trailer.
func (b *File) contents(rows func([]op.Row) error, entry func(*metaEntry) error) error {
	for {
		kind, content, err := b.next()
		if err != nil {
			return err
		}
		switch kind {
		case frameRows:
			all, err := op.DecodeRows(content)
			if err != nil {
				return b.errorf("%w", err)
			}
			b.names += int64(len(all))
			if err := rows(all); err != nil {
				return err
			}
		case frameMeta:
			var d metaEntry
			if err := json.Unmarshal(content, &d); err != nil {
				return b.errorf("%w", err)
			}
			if err := entry(&d); err != nil {
				return err
			}
		case frameEnd:
			return b.finish(content)
		default:
			return b.errorf("unknown frame type %d; restore with a newer version of Kahuna", kind)
		}
	}
}

func (b *File) finish(content []byte) error {
	var e trailer
	if err := json.Unmarshal(content, &e); err != nil || e.Names != b.names {
		return b.errorf("the file has %d keys but its trailer says %d", b.names, e.Names)
	}
	return nil
}
