package framework

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// removeOrphans removes the files and mounts of clusters whose test process was killed. Package
// netns has already killed their nodes.
func removeOrphans() {
	inMemory, _ := filepath.Glob(filepath.Join(memoryDir, dirPrefix+"*")) // the pattern is valid
	dirs, _ := filepath.Glob(filepath.Join(os.TempDir(), dirPrefix+"*"))
	for _, dir := range append(inMemory, dirs...) {
		id, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), dirPrefix), "-")
		if pid, err := strconv.Atoi(id); err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			unmountBelow(dir)
			_ = os.RemoveAll(dir) // best effort
		}
	}
}

// unmountBelow unmounts everything at and below dir.
func unmountBelow(dir string) {
	disks, _ := filepath.Glob(filepath.Join(dir, "n*", "disk")) // the pattern is valid
	for _, mount := range disks {
		d := &Disk{Mount: mount}
		_ = d.Thaw()  // fails if it was not frozen
		_ = d.Close() // fails if it was not mounted
	}
	_ = Unmount(dir)
}
