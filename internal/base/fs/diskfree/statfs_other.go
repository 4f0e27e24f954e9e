//go:build !linux

package diskfree

import "golang.org/x/sys/unix"

func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }

// OverwriteInPlace does nothing on this platform.
func OverwriteInPlace(string) error { return nil }
