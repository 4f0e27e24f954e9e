// Package disktest provides a test directory with fast syncs. Simulations in virtual time sync
// often and do not test the disk.
package disktest

import (
	"os"
	"sync"
	"syscall"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

const (
	memory = "/dev/shm"
	// room is the free space required. One simulation takes tens of MiB, and several packages run
	// at once.
	room = 2 << 30
)

// heapBallast raises the heap goal for the rest of the process. Each store allocates large buffers, and with a small heap
// the runtime returns their pages to the kernel between two tests and faults them in again.
var heapBallast = sync.OnceValue(func() []byte { return make([]byte, 128<<20) })

// Dir returns a directory in memory if there is enough room, and t.TempDir otherwise. It is removed
// when the test ends. In the quick suite, the first call also allocates heapBallast.
func Dir(t testing.TB) string {
	t.Helper()
	if _, isTest := t.(*testing.T); isTest && longtest.Quick() {
		heapBallast()
	}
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
