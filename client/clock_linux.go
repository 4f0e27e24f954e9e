package client

import (
	"syscall"
	"time"
	"unsafe"
)

// uptime returns the time since the boot, including suspends.
func uptime() (_ time.Duration, ok bool) {
	const clockBoottime = 7
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano()), errno == 0
}
