package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kahuna/internal/base/fs/diskfree"
)

// ballastFile holds disk space for the next Open, which removes it like any temporary file. The
// store therefore opens even if another program has filled the disk.
const ballastFile = "BALLAST.tmp"

// Reserve allocates disk blocks for the ballast and the memtable logs, as far as that leaves the
// Headroom free. Badger creates the logs sparse and maps them into memory, so a disk that another
// program fills would kill the process with SIGBUS. One goroutine should call Reserve periodically;
// it is cheap for files that are already allocated. It has an effect only on Linux.
func (s *Store) Reserve() error {
	if err := s.begin(); err != nil {
		return err
	}
	defer s.end()
	mems, err := s.memLister.List(s.dir)
	if err != nil {
		return err
	}
	if err := s.allocateBallast(); err != nil {
		return err
	}
	if len(mems) == 0 {
		return nil
	}
	active := mems[len(mems)-1]
	if err := s.allocate(active.Name, 0, active.Size, s.space.leavesHeadroom); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// allocateBallast allocates a small ballast even without the headroom, so that a store that was
// opened on a full disk can be opened again.
func (s *Store) allocateBallast() error {
	if err := s.allocate(ballastFile, os.O_CREATE, s.space.memtableBytes/32, s.space.leavesMargin); err != nil {
		return err
	}
	return s.allocate(ballastFile, 0, s.space.memtableBytes/2, s.space.leavesHeadroom)
}

func (s *Store) allocate(name string, flag int, size int64, fits func(int64) bool) error {
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDWR|flag, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return err
	}
	if missing := size - st.Blocks*512; missing <= 0 || !fits(missing) {
		return nil
	}
	return diskfree.Allocate(f, 0, size)
}
