package diskfree

import (
	"os"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit of the block counts. Bsize is only the preferred I/O size, which on
// virtiofs is 256 times as large.
func blockBytes(s *unix.Statfs_t) uint64 {
	if s.Frsize > 0 {
		return uint64(s.Frsize)
	}
	return uint64(s.Bsize)
}

// OverwriteInPlace turns copy-on-write off for the files that are later created in dir, so that
// overwriting allocated blocks needs no free space. It has an effect only on btrfs.
func OverwriteInPlace(dir string) error {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil || uint32(s.Type) != unix.BTRFS_SUPER_MAGIC {
		return err
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	const noCOW = 0x00800000 // FS_NOCOW_FL
	if err != nil || flags&noCOW != 0 {
		return err
	}
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCOW))
}
