package diskfree

import (
	"errors"
	"os"
	"syscall"
)

// Allocate allocates n bytes of f at off, so that a full disk fails here and not in a later write.
// It does nothing if the file system does not support that.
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
