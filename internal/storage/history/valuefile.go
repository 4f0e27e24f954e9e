package history

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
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
	mapped   *valueMapping
}

// valueMapping is a value file that is mapped at one length. The kernel reads the neighbours of a value along with it, without
// which a scan of uncached values would need a disk access for each.
type valueMapping struct {
	*badgerx.Mapping
	// sets counts the sets that contain the mapping.
	sets atomic.Int32
}

func (m *valueMapping) close() { m.Unmap() }

func (f *ValueFile) name() string { return fmt.Sprintf("%08d%s", f.ID, ValueSuffix) }

func (f *ValueFile) damaged(offset int64, reason string) error {
	return &badgerx.DamagedError{File: f.name(), Offset: offset, Reason: reason}
}

// openValues maps a value file, and cuts off what a crash has left after its listed length.
func (d *Dir) openValues(f *ValueFile) error {
	path := filepath.Join(d.path, f.name())
	if info, err := os.Stat(path); err == nil && info.Size() > f.Bytes {
		if err := os.Truncate(path, f.Bytes); err != nil {
			return err
		}
	}
	m, err := badgerx.MapFile(path)
	if err != nil {
		return err
	}
	f.mapped = &valueMapping{Mapping: m}
	d.register(f.mapped)
	if size := int64(len(m.Data())); size < f.Bytes {
		return f.damaged(size, fmt.Sprintf("the file ends before its listed length of %d bytes", f.Bytes))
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

// Offset returns the position of the value in its file.
func (p Pointer) Offset() int64 { return int64(binary.BigEndian.Uint32(p[9:])) }

// Bytes returns the length of the value.
func (p Pointer) Bytes() int64 { return int64(binary.BigEndian.Uint32(p[13:])) }

func (p Pointer) checksum() uint32 { return binary.BigEndian.Uint32(p[17:]) }

// Read returns a verified copy of a value.
func (s *Set) Read(p Pointer) ([]byte, error) {
	i, listed := findValueFile(s.values, p.File())
	if !listed || p.Offset()+p.Bytes() > s.values[i].Bytes {
		return nil, (&ValueFile{ID: p.File()}).damaged(p.Offset(), "the catalog does not list the place of a value")
	}
	f, value := &s.values[i], make([]byte, p.Bytes())
	if err := f.mapped.Copy(value, p.Offset()); err != nil {
		return nil, err
	}
	if crc32.Checksum(value, castagnoli) != p.checksum() {
		return nil, f.damaged(p.Offset(), "checksum mismatch in a value")
	}
	return value, nil
}

// findValueFile searches files that are sorted by ID.
func findValueFile(files []ValueFile, id uint64) (int, bool) {
	return slices.BinarySearchFunc(files, id, func(f ValueFile, id uint64) int { return cmp.Compare(f.ID, id) })
}
