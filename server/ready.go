package server

import (
	"syscall"
	"time"

	"kahuna/internal/base/socket"
)

// A client that waits for each reply has sent nothing new when the reply is written. Package net
// would still try a read, which fails with EAGAIN, before it waits. That read is needed because
// the poller reports only new arrivals and each call of Read discards earlier reports.
//
// A connection in such an exchange therefore serves its commands inside one call of
// syscall.RawConn.Read. After a read that did not fill the buffer, the socket is empty, and the
// poller reports whatever arrives later. The exception is a half-close that arrived together with
// the last command. The connection notices it with an ordinary read after recheckAfter.
const (
	recheckAfter = 250 * time.Millisecond
	// A connection skips reads after busyArrivals arrivals in a row that were at most busyPause
	// apart. For any other connection the recheck would cost more than the read that it saves.
	busyArrivals = 16
	busyPause    = recheckAfter / 4
)

// exchange is the state of conn.serveWhileReady.
type exchange struct {
	step     func(fd uintptr) (done bool) // conn.stepReady
	arrivals int                          // counts up to busyArrivals
	// skipped is set while the connection waits without having seen EAGAIN.
	skipped bool
	// The results of the last step.
	err      error
	keep     bool
	commands int
}

// noteArrival records that input has arrived after a pause.
func (x *exchange) noteArrival(pause time.Duration) {
	if x.arrivals = min(x.arrivals+1, busyArrivals); pause > busyPause {
		x.arrivals = 0
	}
}

// mayExchange reports whether the connection can use serveWhileReady. It must hold no input.
func (c *conn) mayExchange() bool {
	return c.source.raw != nil && c.exchange.arrivals == busyArrivals && len(c.scanner.buf) == 0 && !c.scanner.midCommand() && !c.large()
}

// serveWhileReady reads and serves small batches. It returns when anything else needs the
// connection's attention. waitErr is the error of waiting or reading, and err ends the connection's
// loop.
func (c *conn) serveWhileReady() (waitErr, err error) {
	x := &c.exchange
	if x.step == nil {
		x.step = c.stepReady
	}
	x.err, c.source.err = nil, nil
	waitErr = c.readUnlessEnded(x.step)
	if x.skipped = false; waitErr == nil {
		waitErr = c.source.err
	}
	if c.suspension.Load() != nil { // Parking reads from the socket, so it cannot happen in a step.
		return nil, c.finishBatch(x.keep, x.commands)
	}
	return waitErr, x.err
}

// readUnlessEnded calls RawConn.Read. Closing the socket would wait for that call, which may be the
// caller of conn.end, so end leaves the closing to this function.
func (c *conn) readUnlessEnded(step func(fd uintptr) bool) error {
	if !c.closer.CompareAndSwap(closerIdle, closerDeferred) {
		return ErrDisconnected
	}
	defer func() {
		if !c.closer.CompareAndSwap(closerDeferred, closerIdle) {
			c.raw.Close()
		}
	}()
	return c.source.raw.Read(step)
}

// The values of conn.closer.
const (
	closerIdle     int32 = iota
	closerDeferred       // readUnlessEnded is running
	closerEnded          // end was called
)

// closeSocket closes the connection's socket without blocking.
func (c *conn) closeSocket() {
	if c.closer.Swap(closerEnded) != closerDeferred {
		c.raw.Close()
		return
	}
	// This ends reads and writes that wait, and tells the client.
	_ = c.source.raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
}

// stepReady reads once and serves what has arrived. It returns false to wait for more input.
func (c *conn) stepReady(fd uintptr) (done bool) {
	x := &c.exchange
	for {
		if c.ended.Load() {
			x.err = ErrDisconnected
			return true
		}
		p := pages.Get().(*page)
		n, err := socket.Read(fd, p[:])
		if x.skipped = false; err != nil {
			pages.Put(p)
			if err != syscall.EAGAIN {
				c.source.err = err
			}
			return err != syscall.EAGAIN
		}
		if x.err = c.scanner.adopt(p, n); x.err != nil {
			return true
		}
		c.arrived(n, n == len(p))
		cmds := c.nextBatch()
		if len(cmds) == 0 {
			return true
		}
		if x.keep, x.commands = c.runBatch(cmds), len(cmds); c.suspension.Load() != nil {
			return true
		}
		replied := c.w.Len() > 0
		if x.err = c.finishBatch(x.keep, x.commands); x.err != nil || c.filled || c.scanner.err != nil {
			return true
		}
		c.scanner.releaseIdle()
		c.readLimits()
		if !c.mayExchange() || c.w.Len() > 0 {
			return true
		}
		// A client that has closed its socket resets the connection only if it gets a reply.
		x.skipped = replied
		c.arm()
		if c.srv.draining.Load() {
			return true
		}
		if x.skipped {
			return false
		}
	}
}
