package history

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"kahuna/internal/storage/badgerx"
)

// ValueSuffix ends the name of every value file.
const ValueSuffix = ".val"

// ValueFile is a value file at one moment. The file holds values without any framing, and grows only at its end.
type ValueFile struct {
	ID uint64
	// Bytes is the durable length, and checksum is the CRC-32C of these bytes.
	Bytes    int64
	checksum uint32
	// shared is the same for all lengths of a file.
	shared *descriptor
}

// descriptor is an open value file.
type descriptor struct {
	*os.File
	// sets counts the sets that contain the file.
	sets atomic.Int32
}

func (d *descriptor) close() { _ = d.Close() } // All writes have been synced.

func (f *ValueFile) name() string { return fmt.Sprintf("%08d%s", f.ID, ValueSuffix) }

func (f *ValueFile) damaged(offset int64, reason string) error {
	return &badgerx.DamagedError{File: f.name(), Offset: offset, Reason: reason}
}

// openValues opens a listed value file, and cuts off what a crash has left after its listed length.
func (d *Dir) openValues(f *ValueFile) error {
	in, err := os.OpenFile(filepath.Join(d.path, f.name()), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return f.damaged(0, "the file is missing")
	}
	if err != nil {
		return err
	}
	f.shared = &descriptor{File: in}
	d.register(f.shared)
	info, err := in.Stat()
	switch {
	case err != nil:
		return err
	case info.Size() < f.Bytes:
		return f.damaged(info.Size(), fmt.Sprintf("the file ends before its listed length of %d bytes", f.Bytes))
	case info.Size() > f.Bytes:
		return in.Truncate(f.Bytes)
	}
	return nil
}

// Pointer is the place of a value. The store keeps it instead of the value:
//
//	[pointerFormat 1][file ID 8][offset 4][length 4][CRC-32C of the value 4]
type Pointer []byte

const (
	pointerFormat = 'p'
	pointerBytes  = 1 + 8 + 3*4
)

// IsPointer reports whether a value has the form of a Pointer.
func IsPointer(value []byte) bool { return len(value) == pointerBytes && value[0] == pointerFormat }

// nextPointer returns the pointer that a value has if it is appended to the file.
func (f *ValueFile) nextPointer(value []byte) Pointer {
	p := binary.BigEndian.AppendUint64(append(make([]byte, 0, pointerBytes), pointerFormat), f.ID)
	p = binary.BigEndian.AppendUint32(p, uint32(f.Bytes))
	p = binary.BigEndian.AppendUint32(p, uint32(len(value)))
	return binary.BigEndian.AppendUint32(p, crc32.Checksum(value, castagnoli))
}

// File returns the ID of the value's file.
func (p Pointer) File() uint64 { return binary.BigEndian.Uint64(p[1:]) }

func (p Pointer) offset() int64 { return int64(binary.BigEndian.Uint32(p[9:])) }

// Bytes returns the length of the value.
func (p Pointer) Bytes() int64 { return int64(binary.BigEndian.Uint32(p[13:])) }

func (p Pointer) checksum() uint32 { return binary.BigEndian.Uint32(p[17:]) }

// Read returns a verified copy of a value.
func (s *Set) Read(p Pointer) ([]byte, error) {
	i, listed := findValueFile(s.values, p.File())
	if !listed {
		return nil, (&ValueFile{ID: p.File()}).damaged(0, "a value is in this file, but the catalog does not list it")
	}
	f, value := &s.values[i], make([]byte, p.Bytes())
	_, err := f.shared.ReadAt(value, p.offset())
	switch {
	case errors.Is(err, io.EOF):
		return nil, f.damaged(p.offset(), "the file ends before the end of a value")
	case err != nil:
		return nil, err
	case crc32.Checksum(value, castagnoli) != p.checksum():
		return nil, f.damaged(p.offset(), "checksum mismatch in a value")
	}
	return value, nil
}

// findValueFile searches files that are sorted by ID.
func findValueFile(files []ValueFile, id uint64) (int, bool) {
	return slices.BinarySearchFunc(files, id, func(f ValueFile, id uint64) int { return cmp.Compare(f.ID, id) })
}
