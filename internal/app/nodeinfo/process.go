package nodeinfo

import (
	"fmt"
	"os"
	gometrics "runtime/metrics"
	"syscall"
	"time"

	"kahuna/commands/command"
)

// Memory returns the memory usage of the process.
func Memory() command.MemoryInfo {
	samples := []gometrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	gometrics.Read(samples)
	bytes := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	mapped, released, free := bytes(0), bytes(1), bytes(2)
	// The runtime maps memory only when it has none to reuse, and keeps the mappings. Their size is
	// therefore a high-water mark that needs no sampling.
	m := command.MemoryInfo{Used: mapped - released - free, Peak: mapped, Resident: mapped - released}
	statm, _ := os.ReadFile("/proc/self/statm") // A system without /proc keeps the estimate.
	var size, resident int64
	if _, err := fmt.Sscan(string(statm), &size, &resident); err == nil {
		m.Resident = resident * int64(os.Getpagesize())
	}
	return m
}

// CPUTime returns the CPU time used by the process.
func CPUTime() (user, system time.Duration) {
	var used syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &used) != nil {
		return 0, 0
	}
	return time.Duration(used.Utime.Nano()), time.Duration(used.Stime.Nano())
}
