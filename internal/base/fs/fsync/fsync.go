// Package fsync makes files and directories durable.
package fsync

import (
	"errors"
	"os"
)

// Sync makes the contents of a file or the entries of a directory durable.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
