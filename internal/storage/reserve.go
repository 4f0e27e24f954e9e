package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kahuna/internal/base/diskfree"
)

// Reserve allocates disk blocks for the memtable logs. Badger creates them sparse and maps them
// into memory, so a disk that another program fills would kill the process with SIGBUS. One
// goroutine should call Reserve periodically; it is cheap for files that are already allocated. It
// has an effect only on Linux.
func (s *Store) Reserve() error {
	if err := s.begin(); err != nil {
		return err
	}
	defer s.end()
	files, err := filepath.Glob(filepath.Join(s.dir, "*.mem"))
	if err != nil {
		return err
	}
	for _, path := range files {
		if err := reserve(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func reserve(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 >= st.Size {
		return err
	}
	return diskfree.Allocate(f, 0, st.Size)
}
