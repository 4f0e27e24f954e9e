package system

import (
	"time"

	"golang.org/x/sys/unix"
)

// exactCPU returns the CPU time of a process in nanoseconds. /proc has it only in steps of 10 ms.
func exactCPU(pid int) (time.Duration, bool) {
	// The ID of the clock has the form that clock_getcpuclockid(3) returns.
	const schedulerClock = 2
	var t unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t)
	return time.Duration(t.Nano()), err == nil
}
