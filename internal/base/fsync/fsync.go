// Package fsync makes files and directories survive a power cut.
package fsync

import (
	"errors"
	"os"
)

// Sync makes a file durable that was written before, or the entries of a directory: which files are in it, under which names. A file need
// not be open for writing for that.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
