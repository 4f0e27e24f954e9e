package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"kahuna/internal/cluster/logdir"
)

// accessFunc returns an error if this process may not create files in a directory. Tests replace mayCreateFiles,
// because root may create files anywhere.
type accessFunc func(dir string) error

// mayCreateFiles asks the kernel instead of creating a file. It therefore works on a full disk and beside a running
// node, and a crash leaves nothing behind. It also requires read permission, without which a directory cannot be synced.
func mayCreateFiles(dir string) error {
	const mode = unix.R_OK | unix.W_OK | unix.X_OK
	err := unix.Access(dir, mode)
	if errors.Is(err, unix.EACCES) {
		// Access ignores the effective user and its capabilities. This call cannot replace it, because its emulation for
		// Linux before 5.8 ignores ACLs and read-only mounts.
		return unix.Faccessat(unix.AT_FDCWD, dir, mode, unix.AT_EACCESS)
	}
	return err
}

// checkWritable returns an error if a node could not create files in one of its directories. Its existing files may
// still be writable, so it would otherwise serve until it needs another one, such as the next segment of the log.
func checkWritable(dataDir string, access accessFunc) error {
	missing := nearestExisting(dataDir) != filepath.Clean(dataDir)
	for _, dir := range nodeDirs(dataDir) {
		switch err := access(dir); {
		case errors.Is(err, fs.ErrPermission) && missing:
			return fmt.Errorf("user %d cannot create files in %s: %w; create %s, and give it to the node's user with chown", os.Geteuid(), dir, err, dataDir)
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("user %d cannot create files in %s: %w; give the directory to the node's user with chown, "+
				"and let that user read and write it", os.Geteuid(), dir, err)
		case errors.Is(err, unix.EROFS):
			return fmt.Errorf("cannot create files in %s: %w; check the disk, and mount it for writing", dir, err)
		}
		// The node creates a missing directory, and reports any other error when it opens the directory.
	}
	return nil
}

// nodeDirs returns the directories in which a node creates files, each after its parent. If dataDir is missing, it
// returns the directory in which the node creates that.
func nodeDirs(dataDir string) []string {
	if existing := nearestExisting(dataDir); existing != filepath.Clean(dataDir) {
		return []string{existing}
	}
	groups := filepath.Join(dataDir, "groups")
	dirs := []string{dataDir, logdir.Path(dataDir), filepath.Join(dataDir, "store"), groups}
	entries, _ := os.ReadDir(groups) // The check of groups itself reports a lack of permission.
	for _, e := range entries {
		if _, err := strconv.ParseUint(e.Name(), 10, 32); err == nil {
			dirs = append(dirs, filepath.Join(groups, e.Name()))
		}
	}
	return dirs
}

// nearestExisting returns path, or its nearest ancestor if path is missing.
func nearestExisting(path string) string {
	path = filepath.Clean(path)
	for path != filepath.Dir(path) {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}
