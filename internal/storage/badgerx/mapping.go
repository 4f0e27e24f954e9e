package badgerx

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mapping is a file that is mapped for reading. It needs no file descriptor.
type Mapping struct {
	path string
	data []byte
}

// MapFile maps a file at its current length. A missing or empty file is damaged. The caller must call Unmap.
func MapFile(path string) (*Mapping, error) {
	m := &Mapping{path: path}
	in, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, m.damaged(0, "the file is missing")
	}
	if err != nil {
		return nil, err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() == 0 {
		return nil, m.damaged(0, "the file is empty")
	}
	m.data, err = unix.Mmap(int(in.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("storage: cannot map %s: %w", path, err)
	}
	return m, nil
}

// Data returns the mapped file.
func (m *Mapping) Data() []byte { return m.data }

// Unmap releases the mapping. Nothing may use it afterwards.
func (m *Mapping) Unmap() {
	_ = unix.Munmap(m.data) // It fails only for memory that is not mapped.
}

// Copy fills dst from an offset on. The range must be within Data.
func (m *Mapping) Copy(dst []byte, offset int64) (err error) {
	defer m.endAccess(debug.SetPanicOnFault(true), &err)
	copy(dst, m.data[offset:])
	return nil
}

func (m *Mapping) damaged(offset int, reason string) error {
	return &DamagedError{File: filepath.Base(m.path), Offset: int64(offset), Reason: reason}
}

// endAccess ends an access to the mapping that began with debug.SetPanicOnFault(true). It must be
// deferred. It converts a panic to an error: a damaged index points outside itself, and the kernel
// reports a page that it cannot read as a fault.
func (m *Mapping) endAccess(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	r := recover()
	if r == nil {
		return
	}
	if _, fault := r.(interface{ Addr() uintptr }); !fault {
		*err = m.damaged(0, fmt.Sprintf("the index is malformed (%v)", r))
		return
	}
	if info, failed := os.Stat(m.path); failed == nil && info.Size() < int64(len(m.data)) {
		*err = m.damaged(int(info.Size()), "the file is truncated")
		return
	}
	*err = fmt.Errorf("storage: cannot read %s: %w", m.path, syscall.EIO)
}
