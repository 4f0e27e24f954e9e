package directio

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// async makes one write at a time by Linux's asynchronous I/O (io_submit(2)). Its goroutine waits as for a socket, without a thread.
type async struct {
	tried   bool
	context uintptr
	ended   *os.File // an eventfd; nil: there is no context
	poll    syscall.RawConn
	request *iocb
}

// iocb and ioEvent are those of linux/aio_abi.h.
type iocb struct {
	_, _         uint64
	opcode, _    uint16
	fd           uint32
	buf, bytes   uint64
	offset, _    int64
	flags, resfd uint32
}

type ioEvent struct{ _, _, result, _ int64 }

const (
	iocbCmdPwrite = 1
	iocbFlagResfd = 1
)

func (a *async) open() {
	a.tried = true
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&a.context)), 0); errno != 0 {
		_ = unix.Close(fd)
		return
	}
	a.ended = os.NewFile(uintptr(fd), "eventfd")
	a.poll, _ = a.ended.SyscallConn() // fails only for nil
	a.request = &iocb{opcode: iocbCmdPwrite, flags: iocbFlagResfd, resfd: uint32(fd)}
	if _, _, err := a.look(); err != nil || a.ended.SetDeadline(time.Time{}) != nil { // the end of a write could not be seen, or not be waited for
		a.close()
	}
}

// missing tells that the system has refused asynchronous I/O, as by a filter of system calls or fs.aio-max-nr.
func (a *async) missing() bool { return a.tried && a.ended == nil }

// submit begins a write of a Buffer, which the caller must keep until await returns. False: it has not begun.
func (a *async) submit(f *os.File, b []byte, off int64) bool {
	if !a.tried {
		a.open()
	}
	if a.missing() {
		return false
	}
	r := a.request
	r.fd, r.buf, r.bytes, r.offset = uint32(f.Fd()), uint64(uintptr(unsafe.Pointer(&b[0]))), uint64(len(b)), off
	n, _, _ := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&a.request)))
	return n == 1
}

// await waits for the end of the write, and tells how many bytes it has written. Also after an error the kernel has done with the buffer. The eventfd
// is never read: Go is told of each addition to it.
func (a *async) await() (int, error) {
	var result int64
	var failed error
	err := a.poll.Read(func(uintptr) (ended bool) {
		result, ended, failed = a.look()
		return ended || failed != nil
	})
	if err := errors.Join(err, failed); err != nil {
		a.close()
		return 0, err
	}
	if result < 0 {
		return 0, syscall.Errno(-result)
	}
	return int(result), nil
}

// look tells whether a write has ended, and its result: bytes, or the negative of an errno.
func (a *async) look() (result int64, ended bool, err error) {
	var event ioEvent
	var atOnce unix.Timespec
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, a.context, 0, 1, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&atOnce)), 0)
		switch errno {
		case 0:
			return event.result, n == 1, nil
		case unix.EINTR:
		default:
			return 0, false, os.NewSyscallError("io_getevents", errno)
		}
	}
}

// close waits for a write that is under way.
func (a *async) close() {
	if a.ended != nil {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0)
		_ = a.ended.Close()
		a.ended = nil
	}
}
