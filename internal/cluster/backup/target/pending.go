package target

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"kahuna/internal/base/fs/fsync"
)

// pendingFile is a backup that is being written. Where the file system allows it, the file has no
// name yet, so the kernel removes it however the process ends. Otherwise it has a temporary name
// that identifies the writer, because other nodes may be given the same path on a shared disk.
type pendingFile struct {
	*os.File
	path string // The final name.
	part string // The temporary name, or "" if the file has none.
}

// createPending creates the file for a backup to path. It first removes the temporary files that
// this writer has left in the directory. They are stale, because a writer has one file at a time.
func createPending(path, writer string) (*pendingFile, error) {
	dir, suffix := filepath.Dir(path), "."+writer+".part"
	entries, _ := os.ReadDir(dir) // The directory may be writable but not readable.
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	if f, err := createUnnamed(path); err == nil {
		return &pendingFile{File: f, path: path}, nil
	}
	return createNamed(path, path+suffix)
}

func createNamed(path, part string) (*pendingFile, error) {
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return &pendingFile{File: f, path: path, part: part}, nil
}

// publish makes the file durable under its final name. It returns os.ErrExist if that is taken.
func (f *pendingFile) publish() error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.link(); err != nil {
		return err
	}
	err := fsync.Sync(f.path) // covers the link count
	if err == nil {
		err = fsync.Sync(filepath.Dir(f.path))
	}
	if err != nil {
		os.Remove(f.path)
	}
	return err
}

// link gives the file its final name. It uses a hard link, which unlike a rename never replaces a
// file, and falls back to a rename on file systems without links.
func (f *pendingFile) link() error {
	if f.part == "" {
		return linkUnnamed(f.File, f.path)
	}
	if err := os.Link(f.part, f.path); err == nil || errors.Is(err, os.ErrExist) {
		os.Remove(f.part)
		return err
	}
	if _, err := os.Lstat(f.path); err == nil {
		return os.ErrExist
	}
	return os.Rename(f.part, f.path)
}

// discard closes the file, and removes it unless it was published.
func (f *pendingFile) discard() {
	f.Close()
	if f.part != "" {
		os.Remove(f.part)
	}
}
