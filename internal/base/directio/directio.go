// Package directio writes files past the kernel's page cache (O_DIRECT), where the system and the file system can do that, and else through it.
// That spares a copy, and leaves the cache to what is read.
package directio

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

// blockBytes is what address, offset and length of a direct write are multiples of.
const blockBytes = 4096

func roundUp(n int) int { return (n + blockBytes - 1) &^ (blockBytes - 1) }

// Buffer is memory for at least n bytes that can be written directly.
func Buffer(n int) []byte {
	b := make([]byte, roundUp(n)+blockBytes)
	skip := -uintptr(unsafe.Pointer(&b[0])) % blockBytes
	return b[skip:][:roundUp(n)]
}

// WriteFile makes a new file of the beginning of a Buffer, and syncs it, but not its directory. An error leaves no file.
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

// write writes whole blocks directly, and what is left then through the cache.
func write(f *os.File, b []byte) error {
	if setDirect(f, true) == nil {
		n, err := f.Write(b[:len(b)&^(blockBytes-1)])
		if err != nil && !errors.Is(err, syscall.EINVAL) { // as of a disk with larger blocks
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
