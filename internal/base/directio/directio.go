// Package directio writes files with O_DIRECT where that is supported, and through the page cache
// elsewhere. Direct writes save a copy and leave the cache to data that is read.
package directio

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

// blockBytes is the alignment of the address, offset and length of a direct write.
const blockBytes = 4096

func roundUp(n int) int { return (n + blockBytes - 1) &^ (blockBytes - 1) }

// Buffer returns at least n bytes that are aligned for direct writes.
func Buffer(n int) []byte {
	b := make([]byte, roundUp(n)+blockBytes)
	skip := -uintptr(unsafe.Pointer(&b[0])) % blockBytes
	return b[skip:][:roundUp(n)]
}

// WriteFile creates a file from a prefix of a Buffer and syncs it, but not its directory. After an
// error it removes the file that it created.
func WriteFile(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = write(f, content); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// write writes whole blocks directly and the remainder through the page cache.
func write(f *os.File, b []byte) error {
	if setDirect(f, true) == nil {
		n, err := f.Write(b[:len(b)&^(blockBytes-1)])
		if err != nil && !errors.Is(err, syscall.EINVAL) { // EINVAL: the disk needs a larger alignment.
			return err
		}
		if err := setDirect(f, false); err != nil {
			return err
		}
		b = b[n:]
	}
	_, err := f.Write(b)
	return err
}
