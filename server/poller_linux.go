package server

import (
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// poller watches parked connections for a hang-up or for input, with one goroutine for all of them.
type poller struct {
	epoll int
	// file wraps the epoll descriptor, so that the Go runtime polls it like a socket. A goroutine
	// that blocks in a system call would hold on to its processor for a while.
	file *os.File
	done chan struct{}
}

// openPoller starts a poller. It calls notify, which must not block, with the ID of each connection
// that has hung up (gone) or has input.
func openPoller(notify func(id int64, gone bool)) (*poller, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(epoll, true); err != nil {
		unix.Close(epoll)
		return nil, err
	}
	h := &poller{epoll: epoll, file: os.NewFile(uintptr(epoll), "epoll"), done: make(chan struct{})}
	if err := h.file.SetDeadline(time.Time{}); err != nil { // The Go runtime cannot poll the descriptor.
		h.file.Close()
		return nil, err
	}
	go h.run(notify)
	return h, nil
}

// control registers a descriptor for one event. The ID is stored in the two halves of the event's
// data.
func (h *poller) control(how, fd int, events uint32, id int64) error {
	e := unix.EpollEvent{Events: events | unix.EPOLLONESHOT, Fd: int32(uint32(id)), Pad: int32(uint32(id >> 32))}
	return unix.EpollCtl(h.epoll, how, fd, &e)
}

// watch starts watching a connection and reports whether it succeeded.
func (h *poller) watch(socket syscall.RawConn, id int64) bool {
	var failed error
	err := socket.Control(func(fd uintptr) { failed = h.control(unix.EPOLL_CTL_ADD, int(fd), unix.EPOLLIN|unix.EPOLLRDHUP, id) })
	return err == nil && failed == nil
}

// rearm enables the next event for a connection that is still watched: a hang-up, and also
// readability if input is set.
func (h *poller) rearm(socket syscall.RawConn, id int64, input bool) {
	events := uint32(unix.EPOLLRDHUP)
	if input {
		events |= unix.EPOLLIN
	}
	_ = socket.Control(func(fd uintptr) { _ = h.control(unix.EPOLL_CTL_MOD, int(fd), events, id) })
}

// forget stops watching a connection. The kernel removes a closed connection by itself.
func (h *poller) forget(socket syscall.RawConn) {
	_ = socket.Control(func(fd uintptr) { _ = unix.EpollCtl(h.epoll, unix.EPOLL_CTL_DEL, int(fd), nil) })
}

// run delivers events until the file is closed.
func (h *poller) run(notify func(id int64, gone bool)) {
	defer close(h.done)
	events := make([]unix.EpollEvent, 128)
	raw, _ := h.file.SyscallConn() // It fails only for a nil file.
	_ = raw.Read(func(uintptr) (done bool) {
		for {
			n, err := unix.EpollWait(h.epoll, events, 0)
			if n <= 0 && err != unix.EINTR { // The descriptor is valid, so no other error is possible.
				return false
			}
			for _, e := range events[:max(n, 0)] {
				notify(int64(uint32(e.Fd))|int64(e.Pad)<<32, e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0)
			}
		}
	})
}

// close stops the poller and waits for its goroutine.
func (h *poller) close() {
	h.file.Close()
	<-h.done
}

// hungUp reports whether the peer has closed or reset its side of a socket, even behind unread input.
func hungUp(socket syscall.RawConn) bool { return pollNow(socket, unix.POLLRDHUP) }

// wasReset reports whether the peer has reset a socket.
func wasReset(socket syscall.RawConn) bool { return pollNow(socket, 0) }

// readable reports whether a read of a socket would not block.
func readable(socket syscall.RawConn) bool { return pollNow(socket, unix.POLLIN) }

// pollNow reports whether a socket has failed or has one of the events.
func pollNow(socket syscall.RawConn, events int16) bool {
	var ready uintptr
	_ = socket.Control(func(fd uintptr) {
		event, noWait := unix.PollFd{Fd: int32(fd), Events: events}, unix.Timespec{}
		for errno := unix.EINTR; errno == unix.EINTR; { // A raw call, for the reason given in package socket.
			ready, _, errno = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&event)), 1, uintptr(unsafe.Pointer(&noWait)), 0, 0, 0)
		}
	})
	return ready == 1
}
