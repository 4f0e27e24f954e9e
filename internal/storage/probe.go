package storage

import (
	"errors"
	"io/fs"
	"os"
)

// probeFiles exceeds the number of tables that compactions create at the same time.
const probeFiles = 16

// probeCreate checks that several files can be created in a directory and kept open. It leaves none.
//
// A Badger compaction ignores a failure to create a table: it removes its input anyway, and the keys
// of that table are lost. A compaction therefore continues only after this check has passed.
func probeCreate(dir string) error {
	for range probeFiles {
		f, err := os.CreateTemp(dir, "PROBE-*.tmp")
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The store was deleted, and has no keys to lose.
		}
		if err != nil {
			return err
		}
		defer f.Close() // The open file keeps its descriptor and its inode.
		if err := os.Remove(f.Name()); err != nil {
			return err
		}
	}
	return nil
}
