// Package diskfree reports free disk space and preallocates files.
package diskfree

import "golang.org/x/sys/unix"

// Bytes returns the space available to unprivileged users on the file system of dir.
func Bytes(dir string) (uint64, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return s.Bavail * blockBytes(&s), err
}

// Capacity returns the size of the file system of dir.
func Capacity(dir string) (uint64, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return s.Blocks * blockBytes(&s), err
}

// Separate reports whether two directories exist and are on different file systems.
func Separate(a, b string) bool {
	var first, second unix.Stat_t
	return unix.Stat(a, &first) == nil && unix.Stat(b, &second) == nil && first.Dev != second.Dev
}
