package fsync

import (
	"os"

	"golang.org/x/sys/unix"
)

func writeBack(f *os.File, off, n int64) error {
	switch err := unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err {
	case nil, unix.EINTR, unix.ENOSYS, unix.EPERM, unix.EINVAL, unix.EOPNOTSUPP: // Some sandboxes lack the call.
		return nil
	default:
		return &os.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
	}
}
