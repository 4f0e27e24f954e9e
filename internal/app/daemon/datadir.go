package daemon

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/fs/fsync"
)

// lockName is the file whose flock marks a data directory as in use. The file outlives the process,
// but the kernel releases the lock.
const lockName = "LOCK"

// lockDataDir creates the directory if needed and locks it until the result is closed.
func lockDataDir(dir string) (io.Closer, error) {
	if err := fsync.MkdirAll(dir); err != nil {
		return nil, exit.With(exit.Config, fmt.Errorf("data-dir = %q cannot be used: %w", dir, err))
	}
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, exit.With(exit.Config, fmt.Errorf("data-dir = %q cannot be used: %w", dir, err))
	}
	if err := flock(f, dir); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// flock locks f and records the process ID in it for the error message of a second process.
func flock(f *os.File, dir string) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return exit.With(exit.Busy, fmt.Errorf("data directory %s is in use by process %s; stop that one, or choose another "+
			"directory with --data-dir", dir, owner(f)))
	}
	if err != nil {
		return fmt.Errorf("cannot lock data directory %s: %w", dir, err)
	}
	if err := f.Truncate(0); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	if _, err := f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	return nil
}

// owner returns the process ID recorded in the lock file.
func owner(f *os.File) string {
	text, err := io.ReadAll(io.LimitReader(f, 32))
	id := strings.TrimSpace(string(text))
	if _, bad := strconv.Atoi(id); err != nil || bad != nil {
		return "(unknown)"
	}
	return id
}
