//go:build !race

package socket

import (
	"syscall"
	"unsafe"
)

// directBytesMax is the longest write that is made directly. A longer one takes enough time for
// other goroutines to use the processor.
const directBytesMax = 64 << 10

func read(fd uintptr, b []byte) (int, error) {
	return call(syscall.SYS_READ, fd, b[:min(len(b), 4*directBytesMax)])
}

func write(fd uintptr, b []byte) (int, error) {
	if len(b) > directBytesMax {
		return syscall.Write(int(fd), b)
	}
	return call(syscall.SYS_WRITE, fd, b)
}

func call(number, fd uintptr, b []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
