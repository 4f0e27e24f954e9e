package backup

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"kahuna/internal/op"
)

// A file is a magic line and frames: length (4 bytes), CRC-32C of the content (4 bytes), content. The first byte of the content says
// what it is, and the last frame is always the end, which tells how many names there were.
const (
	magic         = "kahuna backup 1\n"
	frameHead     = 8
	frameBytesMax = 64 << 20
)

// What a frame has. Append only.
const (
	frameHeader   byte = 1 // Header, as JSON
	frameRows     byte = 2 // op.Row, one behind the other
	frameDocument byte = 3 // document, as JSON
	frameEnd      byte = 4 // ending, as JSON
)

// ErrFile says what is wrong with a file, or why none was made.
var ErrFile = errors.New("the backup's file")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header begins a backup.
type Header struct {
	ID        op.Timestamp `json:"id"` // the moment that it shows
	Since     op.Timestamp `json:"since,omitempty"`
	Cluster   string       `json:"cluster"`
	WallMilli int64        `json:"wall-ms"` // what the wall clock of its node said then, as Unix time
}

// document is something that the cluster agrees on.
type document struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}

type ending struct {
	Names int64 `json:"names"`
}

// writer writes a backup.
type writer struct {
	w     *bufio.Writer
	bytes int64
}

func newWriter(to io.Writer, h *Header) (*writer, error) {
	w := &writer{w: bufio.NewWriterSize(to, 1<<20), bytes: int64(len(magic))}
	if _, err := w.w.WriteString(magic); err != nil {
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

// end writes the last frame.
func (w *writer) end(names int64) error {
	if err := w.json(frameEnd, ending{names}); err != nil {
		return err
	}
	return w.w.Flush()
}

// File is a backup that is read.
type File struct {
	Header
	Path  string
	Bytes int64
	f     *os.File
	r     *bufio.Reader
	names int64
	done  int64 // bytes that were read
}

// Open opens a backup. An ErrFile says that it is none.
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
		return b.wrong("%w", err)
	}
	b.Bytes = info.Size()
	first := make([]byte, len(magic))
	if _, err := io.ReadFull(b.r, first); err != nil || string(first) != magic {
		return b.wrong("it is no backup of Kahuna, or of a newer version")
	}
	kind, content, err := b.next()
	if err == nil && (kind != frameHeader || json.Unmarshal(content, &b.Header) != nil) {
		return b.wrong("its beginning is damaged")
	}
	return err
}

// Close closes the file.
func (b *File) Close() error { return b.f.Close() }

func (b *File) wrong(format string, args ...any) error {
	return fmt.Errorf("%w %s: %w", ErrFile, b.Path, fmt.Errorf(format, args...))
}

// next reads a frame.
func (b *File) next() (kind byte, content []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(b.r, head[:]); err != nil {
		return 0, nil, b.wrong("it ends too early: the backup was not completed, or not copied to its end")
	}
	size := binary.BigEndian.Uint32(head[:])
	if size == 0 || size > frameBytesMax {
		return 0, nil, b.wrong("it is damaged")
	}
	content = make([]byte, size)
	if _, err := io.ReadFull(b.r, content); err != nil {
		return 0, nil, b.wrong("it ends too early: the backup was not completed, or not copied to its end")
	}
	if crc32.Checksum(content, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return 0, nil, b.wrong("it is damaged: a checksum is wrong")
	}
	b.done += frameHead + int64(size)
	return content[0], content[1:], nil
}

// contents goes through what the backup has, to its end.
func (b *File) contents(rows func([]op.Row) error, doc func(*document) error) error {
	for {
		kind, content, err := b.next()
		if err != nil {
			return err
		}
		switch kind {
		case frameRows:
			all, err := op.DecodeRows(content)
			if err != nil {
				return b.wrong("%w", err)
			}
			b.names += int64(len(all))
			if err := rows(all); err != nil {
				return err
			}
		case frameDocument:
			var d document
			if err := json.Unmarshal(content, &d); err != nil {
				return b.wrong("%w", err)
			}
			if err := doc(&d); err != nil {
				return err
			}
		case frameEnd:
			return b.finish(content)
		default:
			return b.wrong("it has something that this version does not know; restore it with a newer one")
		}
	}
}

func (b *File) finish(content []byte) error {
	var e ending
	if err := json.Unmarshal(content, &e); err != nil || e.Names != b.names {
		return b.wrong("it has %d names and says %d", b.names, e.Names)
	}
	return nil
}
