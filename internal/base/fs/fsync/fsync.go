// Package fsync makes files and directories durable.
package fsync

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// PieceBytes is how much background work should write between two calls of WriteBack, so that the sync of another file does
// not wait long behind it. A volume of 125 MB/s takes 2 ms for it.
const PieceBytes = 256 << 10

// Sync makes the contents of a file or the entries of a directory durable.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// MkdirAll creates dir and its missing parents for their owner. It syncs each new directory entry, so that a power
// failure cannot lose the directory together with the data synced inside it.
func MkdirAll(dir string) error { return mkdirAll(filepath.Clean(dir), Sync) }

func mkdirAll(dir string, sync func(string) error) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return &os.PathError{Op: "open", Path: dir, Err: syscall.ENOTDIR}
	}
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if err := mkdirAll(parent, sync); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return sync(parent)
}

// TempSuffix ends the name of a file that is not complete yet.
const TempSuffix = ".tmp"

// WriteFile replaces the content of a file atomically and durably.
func WriteFile(path string, content []byte) error {
	f, err := os.OpenFile(path+TempSuffix, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return Publish(f, err, path)
}

// Publish syncs and closes the temporary file f and durably renames it to path. If err is not nil,
// it removes the file instead.
func Publish(f *os.File, err error, path string) error {
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return Sync(filepath.Dir(path))
}
