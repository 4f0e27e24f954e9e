// Package diskfree tells how much room a file system has, and sets some of it aside for a file.
package diskfree

import "golang.org/x/sys/unix"

// Bytes is how many bytes can be written where a directory is, by who is not root.
func Bytes(dir string) (uint64, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return s.Bavail * uint64(s.Bsize), err
}
