package server

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hangups tells which of many silent connections have been ended by the other side, or are silent no more. It costs one goroutine for all of
// them.
type hangups struct {
	epoll int
	file  *os.File // of epoll, so that it is waited for as a socket is: a goroutine that waits in a system call keeps its processor for a while
	done  chan struct{}
}

// openHangups starts to look. tell is called with the ids of connections that have ended (gone), or have something to be read, and must not wait.
func openHangups(tell func(id int64, gone bool)) (*hangups, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(epoll, true); err != nil {
		unix.Close(epoll)
		return nil, err
	}
	h := &hangups{epoll: epoll, file: os.NewFile(uintptr(epoll), "epoll"), done: make(chan struct{})}
	if err := h.file.SetDeadline(time.Time{}); err != nil { // Go can't wait for it
		h.file.Close()
		return nil, err
	}
	go h.run(tell)
	return h, nil
}

// control has the epoll tell of a descriptor once. The id travels in the two halves of the event's data.
func (h *hangups) control(how, fd int, events uint32, id int64) error {
	e := unix.EpollEvent{Events: events | unix.EPOLLONESHOT, Fd: int32(uint32(id)), Pad: int32(uint32(id >> 32))}
	return unix.EpollCtl(h.epoll, how, fd, &e)
}

// watch begins to look at a connection. False: it can't be.
func (h *hangups) watch(socket syscall.RawConn, id int64) bool {
	var failed error
	err := socket.Control(func(fd uintptr) { failed = h.control(unix.EPOLL_CTL_ADD, int(fd), unix.EPOLLIN|unix.EPOLLRDHUP, id) })
	return err == nil && failed == nil
}

// again looks at a connection anew that was told of, if it was not forgotten: for its end, and with input also for something to be read.
func (h *hangups) again(socket syscall.RawConn, id int64, input bool) {
	events := uint32(unix.EPOLLRDHUP)
	if input {
		events |= unix.EPOLLIN
	}
	_ = socket.Control(func(fd uintptr) { _ = h.control(unix.EPOLL_CTL_MOD, int(fd), events, id) })
}

// forget ends that. A connection that was closed is forgotten by itself.
func (h *hangups) forget(socket syscall.RawConn) {
	_ = socket.Control(func(fd uintptr) { _ = unix.EpollCtl(h.epoll, unix.EPOLL_CTL_DEL, int(fd), nil) })
}

// run tells of all that has happened, and waits for more, until the file is closed.
func (h *hangups) run(tell func(id int64, gone bool)) {
	defer close(h.done)
	events := make([]unix.EpollEvent, 128)
	raw, _ := h.file.SyscallConn() // fails only for nil
	_ = raw.Read(func(uintptr) (done bool) {
		for {
			n, err := unix.EpollWait(h.epoll, events, 0)
			if n <= 0 && err != unix.EINTR { // the descriptor is ours and valid: there is no other error
				return false
			}
			for _, e := range events[:max(n, 0)] {
				tell(int64(uint32(e.Fd))|int64(e.Pad)<<32, e.Events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR) != 0)
			}
		}
	})
}

// close ends all. No connection is looked at any more.
func (h *hangups) close() {
	h.file.Close()
	<-h.done
}
