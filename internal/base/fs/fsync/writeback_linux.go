package fsync

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// WriteBack sends a file's changed pages to the device and waits for them, without the cost or the promise of a sync. It has an
// effect only on Linux. The kernel reports a failed write only once, so a later sync would not repeat the error.
func WriteBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	if err == nil || errors.Is(err, errors.ErrUnsupported) { // Some sandboxes lack the call.
		return nil
	}
	return &os.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
}
