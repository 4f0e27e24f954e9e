package server

import "time"

const (
	outputBytesMin = 4 << 10 // the largest reply buffer that an idle connection keeps
	// inputBytesBusy is the size to which a buffer grows while reads keep filling it, so that one
	// read takes a whole pipeline.
	inputBytesBusy   = 256 << 10
	trimAfter        = time.Second // large buffers are freed after being unused for this long
	frameBytesPerSec = 16 << 10    // the minimum rate at which a partial command must arrive
	commandsIdleMax  = 64          // the command slots that an idle connection keeps
	lingerTime       = time.Second // the time for a client to read the final error
	lingerBytes      = 1 << 20
	// lastReadTime is how long a closing connection reads the commands that wait in its socket.
	lastReadTime = 10 * time.Millisecond
)

// A connection uses one read deadline for all of its timeouts. The deadline is moved only when it
// must be earlier. If it fires too early, it is computed again. Most reads therefore set no
// deadline.

// arm sets the read deadline if it must be earlier than the current one.
func (c *conn) arm() {
	want := c.wakeAt()
	if want.IsZero() || !c.armed.IsZero() && !want.Before(c.armed) {
		return
	}
	c.armed = want
	c.nc.SetReadDeadline(want)
}

// disarm clears the read deadline.
func (c *conn) disarm() {
	c.armed = time.Time{}
	c.nc.SetReadDeadline(time.Time{})
}

// wake implements ConnInfo.Wake.
func (c *conn) wake() {
	c.woken.Store(true)
	c.raw.SetReadDeadline(longAgo)
}

// wakeAt returns when an idle connection must next be closed or trimmed, or zero for never.
func (c *conn) wakeAt() time.Time {
	at := c.closeAt()
	if lost := c.reserved.closeAt(); !lost.IsZero() {
		at = earlier(at, lost)
	}
	if c.limits.Closing {
		at = earlier(at, c.lastReadAt)
	}
	if c.large() {
		at = earlier(at, c.active.Add(trimAfter))
	}
	return at
}

// closeAt returns when the connection times out if nothing more arrives, or zero for never.
func (c *conn) closeAt() (at time.Time) {
	cfg := &c.srv.cfg
	if c.limits.Unauthenticated && cfg.AuthTimeout > 0 {
		at = c.opened.Add(cfg.AuthTimeout)
	}
	if !c.frameSince.IsZero() && cfg.FrameTimeout > 0 {
		earned := time.Duration(c.frameBytes/frameBytesPerSec) * time.Second
		at = earlier(at, c.frameSince.Add(cfg.FrameTimeout+earned))
	}
	if idle := c.srv.IdleTimeout(); !c.limits.KeepIdle && idle > 0 {
		at = earlier(at, c.active.Add(idle))
	}
	return at
}

// overdue handles an expired read deadline. It returns ErrIdle or trims the buffers.
func (c *conn) overdue() error {
	now := time.Now()
	if at := c.closeAt(); !at.IsZero() && !now.Before(at) {
		c.srv.count.timedOut.Add(1)
		return ErrIdle
	}
	c.trim(now)
	c.disarm()
	return nil
}

// large reports whether the connection holds more memory than an idle one should.
func (c *conn) large() bool {
	return len(c.scanner.buf) > inputBytesMin && !c.scanner.midCommand() || c.w.Cap() > outputBytesMin ||
		cap(c.batch.cmds) > commandsIdleMax || cap(c.scanner.frames) > commandsIdleMax
}

// trim frees large buffers that have not been needed for trimAfter.
func (c *conn) trim(now time.Time) {
	if now.Sub(c.lastBig) < trimAfter {
		return
	}
	c.scanner.shrink()
	c.batch.cmds = nil
	if c.w.Len() == 0 && c.w.Cap() > outputBytesMin {
		c.w.Release()
	}
	c.limitSpare()
}

// arrived records that n bytes were read.
func (c *conn) arrived(n int, full bool) {
	countBytes(&c.srv.count.bytesIn, &c.bytes.in, n)
	c.active = time.Now()
	c.frameBytes += n
	c.filled, c.lastReadBytes = full, n
	if c.scanner.end-c.scanner.start > inputBytesMin {
		c.lastBig = c.active
	}
}

// extendTimeouts keeps a period in which the server did not read from counting against the client.
func (c *conn) extendTimeouts(since time.Time) {
	c.active = time.Now()
	if !c.frameSince.IsZero() {
		c.frameSince = c.frameSince.Add(c.active.Sub(since))
	}
}

// noteFrame starts or stops the timeout for a partial command.
func (c *conn) noteFrame(completed bool) {
	switch {
	case !c.scanner.midCommand():
		c.frameSince = time.Time{}
	case completed || c.frameSince.IsZero():
		c.frameSince, c.frameBytes = c.active, 0
	}
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
