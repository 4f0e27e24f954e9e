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
	"kahuna/internal/cluster/logdir"
)

// lockName is the file whose flock marks a data directory as in use. The file outlives the process,
// but the kernel releases the lock.
const lockName = "LOCK"

// dataDirLock holds the locks of a data directory and of its log, which another data directory can reach through a
// mount or a link.
type dataDirLock struct{ data, log *os.File }

func (l dataDirLock) Close() error { return errors.Join(l.log.Close(), l.data.Close()) }

// lockDataDir creates the directory if needed and locks it until the result is closed. If the log is the wrong one or is
// in use, or a directory is not writable, it changes nothing.
func lockDataDir(dir string) (io.Closer, error) { return lockWritableDataDir(dir, mayCreateFiles) }

func lockWritableDataDir(dir string, access accessFunc) (io.Closer, error) {
	if err := fsync.MkdirAll(dir); err != nil {
		return nil, unusableDataDir(dir, err)
	}
	if err := logdir.Check(dir); errors.Is(err, os.ErrPermission) {
		return nil, unusableDataDir(dir, err)
	} else if err != nil {
		return nil, err // A supervisor may retry, because the volume can still be mounted.
	}
	// This check comes second, because the mount point of a missing log volume often belongs to root.
	if err := checkWritable(dir, access); err != nil {
		return nil, unusableDataDir(dir, err)
	}
	log, err := lockLog(dir)
	if err != nil {
		return nil, err
	}
	data, err := lockFile(dir)
	if err != nil {
		log.Close()
		return nil, err
	}
	return dataDirLock{data: data, log: log}, nil
}

// lockLog creates and locks the log's directory.
func lockLog(dataDir string) (*os.File, error) {
	dir := logdir.Path(dataDir)
	if err := fsync.MkdirAll(dir); err != nil {
		return nil, unusableDataDir(dataDir, err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot open the log: %w", err)
	}
	// Other errors mean that the file system cannot lock a directory.
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		return f, nil
	}
	f.Close()
	if data, err := os.Open(filepath.Join(dataDir, lockName)); err == nil {
		defer data.Close()
		if err := syscall.Flock(int(data.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, busyDataDir(dataDir, data)
		}
	}
	return nil, exit.With(exit.Busy, fmt.Errorf("the log in %s is in use by another process; give each node its own log directory", dir))
}

// lockFile creates and locks the file lockName.
func lockFile(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, unusableDataDir(dir, err)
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
		return busyDataDir(dir, f)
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

func unusableDataDir(dir string, cause error) error {
	return exit.With(exit.Config, fmt.Errorf("data-dir = %q cannot be used: %w", dir, cause))
}

func busyDataDir(dir string, lock *os.File) error {
	return exit.With(exit.Busy, fmt.Errorf("data directory %s is in use by process %s; stop that one, or choose another "+
		"directory with --data-dir", dir, owner(lock)))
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
