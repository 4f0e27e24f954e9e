package framework

import (
	"bufio"
	"fmt"
	"os"
	"syscall"
)

// memory is a directory in memory, where there is one: what is tested is not the machine's disk.
const memory = "/dev/shm"

const (
	smallBytes = 256 << 20 // what a node without a disk of its own stores, or less
	plenty     = 4         // how many times what the nodes store must be free: others use memory too, and more of it later
)

// place is where the nodes have what they store: in memory while there is plenty, else where temporary files are.
func (o *ClusterConfig) place() string {
	if o.Dir != "" {
		return o.Dir
	}
	if need := uint64(o.Nodes+o.Spare) * uint64(max(o.DiskBytes, smallBytes)); freeMemory() < plenty*need {
		return os.TempDir()
	}
	return memory
}

// freeMemory is how many bytes can be stored in memory; 0: there is no such place.
func freeMemory() uint64 {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(memory, &fs); err != nil {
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
