package diskfree

import (
	"errors"
	"os"
	"syscall"
)

// Allocate gives n bytes of a file from off on their blocks, so that a full disk is met here and not by a later write. Where the file system
// can't, it does nothing.
func Allocate(f *os.File, off, n int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, off, n)
		switch {
		case err == syscall.EINTR:
		case errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.ENOSYS):
			return nil
		default:
			return err
		}
	}
}
