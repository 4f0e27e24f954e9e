// Package socket reads and writes non-blocking sockets with less overhead than package net.
//
// The Go runtime treats every read and write as a system call that may block: it wakes its monitor
// thread, which may hand the processor to another thread. Go's sockets never block, so this package
// makes the calls directly, which saves up to a fifth of the CPU time of a GET.
// Waiting, deadlines and Close still go through package net.
package socket

import (
	"io"
	"net"
	"os"
	"syscall"
)

// Conn is a socket. One goroutine at a time may read, and one may write.
type Conn struct {
	net.Conn
	raw         syscall.RawConn
	read, write transfer
}

// transfer is the state of a Read or Write. attempt is kept because a method value allocates.
type transfer struct {
	attempt func(fd uintptr) (done bool)
	buf     []byte
	n       int
	err     error
	once    bool // do not wait for room
}

// Wrap returns a *Conn if c is a TCP or Unix socket, and otherwise c.
func Wrap(c net.Conn) net.Conn {
	switch c.(type) {
	case *net.TCPConn, *net.UnixConn:
	default:
		return c
	}
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return c
	}
	s := &Conn{Conn: c, raw: raw}
	s.read.attempt, s.write.attempt = s.read.tryRead, s.write.tryWrite
	return s
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	t := &c.read
	t.buf, t.n, t.err = b, 0, nil
	err := c.raw.Read(t.attempt)
	return t.n, c.end(t, "read", err)
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) { return c.send(b, false) }

// TryWrite writes as much of b as the socket accepts without waiting.
func (c *Conn) TryWrite(b []byte) (int, error) { return c.send(b, true) }

func (c *Conn) send(b []byte, once bool) (int, error) {
	t := &c.write
	t.buf, t.n, t.err, t.once = b, 0, nil, once
	err := c.raw.Write(t.attempt)
	return t.n, c.end(t, "write", err)
}

// end returns the error of a transfer as package net would.
func (c *Conn) end(t *transfer, op string, waiting error) error {
	t.buf = nil
	if e, ok := waiting.(*net.OpError); ok {
		e.Op = op
	}
	switch {
	case waiting != nil:
		return waiting
	case t.err == nil, t.err == io.EOF:
		return t.err
	}
	local := c.LocalAddr()
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
}

func (t *transfer) tryRead(fd uintptr) (done bool) {
	t.n, t.err = Read(fd, t.buf)
	return t.err != syscall.EAGAIN
}

func (t *transfer) tryWrite(fd uintptr) (done bool) {
	for t.n < len(t.buf) {
		switch n, err := write(fd, t.buf[t.n:]); {
		case err == syscall.EAGAIN:
			return t.once
		case err == nil:
			t.n += n
		case err != syscall.EINTR:
			t.err = err
			return true
		}
	}
	return true
}

// Read reads once from a non-blocking socket into a buffer that is not empty. It returns
// syscall.EAGAIN if no data is available, and io.EOF at the end of the stream.
func Read(fd uintptr, b []byte) (int, error) {
	for {
		switch n, err := read(fd, b); {
		case err == syscall.EINTR:
		case err != nil:
			return 0, err
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}
