// Package disktest gives tests a directory that is fast to sync: simulations in virtual time write and sync a lot, and prove nothing about
// the disk.
package disktest

import (
	"os"
	"syscall"
	"testing"
)

const (
	memory = "/dev/shm"
	room   = 2 << 30 // bytes: the stores of one simulation take tens of MiB, and several packages run at once
)

// Dir is a directory in memory where there is one with enough room, else T.TempDir. It is removed when the test ends.
func Dir(t testing.TB) string {
	t.Helper()
	var fs syscall.Statfs_t
	if err := syscall.Statfs(memory, &fs); err != nil || fs.Bavail*uint64(fs.Bsize) < room {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "kahuna-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
