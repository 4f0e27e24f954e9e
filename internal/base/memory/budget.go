package memory

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	machineBudgetMin = 256 << 20
	// unknownBudget is the budget on a system that does not report its memory in /proc.
	unknownBudget = 2 << 30
)

// DefaultBudget returns four fifths of the memory limit of the process's cgroup or, if there is no
// limit, a quarter of the machine's memory. The rest is for the page cache and the kernel. root is
// the root of the file system.
func DefaultBudget(root fs.FS) int64 {
	machine, limit := machineBytes(root), cgroupLimit(root)
	switch {
	case limit > 0 && (machine == 0 || limit < machine):
		return limit / 5 * 4
	case machine > 0:
		return max(machine/4, machineBudgetMin)
	}
	return unknownBudget
}

// machineBytes returns the machine's memory, or 0 if it is unknown.
func machineBytes(root fs.FS) int64 {
	for _, line := range lines(root, "proc/meminfo") {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			return kib << 10
		}
	}
	return 0
}

// cgroupLimit returns the lowest memory limit of the process's cgroup and its ancestors, or 0 if
// there is none. A container often has its own cgroup mounted as the root, which the walk to the
// root covers.
func cgroupLimit(root fs.FS) (lowest int64) {
	for _, line := range lines(root, "proc/self/cgroup") {
		f := strings.SplitN(line, ":", 3) // hierarchy, controllers, path
		if len(f) != 3 {
			continue
		}
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(f[1], ","), "memory") {
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		} else if f[1] != "" {
			continue
		}
		for dir := path.Clean("/" + f[2]); ; dir = path.Dir(dir) {
			for _, file := range files {
				if n := limitIn(root, path.Join(mount, dir, file)); n > 0 && (lowest == 0 || n < lowest) {
					lowest = n
				}
			}
			if dir == "/" {
				break
			}
		}
	}
	return lowest
}

// limitIn returns the limit in a cgroup file, or 0. For no limit, version 2 writes "max" and
// version 1 a number close to 2^63.
func limitIn(root fs.FS, name string) int64 {
	n, err := strconv.ParseInt(lines(root, name)[0], 10, 64)
	if err != nil || n >= 1<<62 {
		return 0
	}
	return n
}

// lines returns the lines of a file. A file that cannot be read has one empty line.
func lines(root fs.FS, name string) []string {
	data, _ := fs.ReadFile(root, name)
	return strings.Split(string(data), "\n")
}
