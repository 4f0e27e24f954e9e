package framework

import (
	"bufio"
	"fmt"
	"os"
	"syscall"
)

// memoryDir is a memory file system. Clusters prefer it because the machine's disk is not under
// test.
const memoryDir = "/dev/shm"

const (
	smallBytes = 256 << 20 // upper estimate for a node without its own disk
	headroom   = 4         // required ratio of free memory to the cluster's data
)

// parentDir returns the parent directory for the cluster's data.
func (o *ClusterConfig) parentDir() string {
	if o.Dir != "" {
		return o.Dir
	}
	if need := uint64(o.Nodes+o.Spare) * uint64(max(o.DiskBytes, smallBytes)); freeMemory() < headroom*need {
		return os.TempDir()
	}
	return memoryDir
}

// freeMemory returns how many bytes the memory file system can take, or 0 if there is none.
func freeMemory() uint64 {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(memoryDir, &fs); err != nil {
		return 0
	}
	free := fs.Bavail * uint64(fs.Bsize)
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return free
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var kib uint64
		if n, _ := fmt.Sscanf(lines.Text(), "MemAvailable: %d kB", &kib); n == 1 {
			return min(free, kib<<10)
		}
	}
	return free
}
