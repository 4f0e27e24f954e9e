package server

import (
	"errors"
	"os"
	"sync/atomic"
	"time"

	"kahuna/internal/base/yield"
)

var longAgo = time.Unix(1, 0)

// suspension is the state of a blocked command. The session has no stack frames meanwhile.
//
// A socket is parked without a goroutine: the poller reports a hang-up or further input, and resume
// starts a goroutine that continues. Any other connection, and a socket that sends more input, has
// a goroutine that reads ahead. That is necessary because a disconnect arrives after all data sent
// before it, and that data arrives only as fast as it is read.
type suspension struct {
	interrupt func(cause error)
	onInput   func() // the argument of ConnInfo.OnInput, or nil
	state     atomic.Int32
	resumed   chan struct{}
}

// The states of a suspension.
const (
	suspended   int32 = iota // the session is still returning from Serve
	reading                  // a goroutine reads ahead
	parked                   // the connection has no goroutine
	resumedOnce              // resume was called
)

// errParked ends the connection's goroutine but not the connection, which another goroutine will
// resume.
var errParked = errors.New("server: the connection has no goroutine for now")

// suspend implements ConnInfo.Suspend.
func (c *conn) suspend(interrupt func(cause error)) (resume func()) {
	p := &suspension{interrupt: interrupt, resumed: make(chan struct{})}
	c.suspension.Store(p)
	// end and stopAccepting set their state and then load the suspension. This is the reverse
	// order, so at least one side calls interrupt.
	switch {
	case c.ctx.Err() != nil:
		interrupt(ErrDisconnected)
	case c.srv.draining():
		interrupt(ErrClosed)
	}
	return func() {
		switch p.state.Swap(resumedOnce) {
		case reading:
			c.raw.SetReadDeadline(longAgo)
			close(p.resumed)
		case parked:
			c.srv.wakers.Go(c)
		}
	}
}

// notifyOfInput implements ConnInfo.OnInput.
func (c *conn) notifyOfInput(f func()) { c.suspension.Load().onInput = f }

// gone implements ConnInfo.Gone.
func (c *conn) gone() bool {
	return c.ctx.Err() != nil || c.socket != nil && hungUp(c.socket)
}

// reset implements ConnInfo.Reset.
func (c *conn) reset() bool { return c.socket != nil && wasReset(c.socket) }

// interruptSuspended interrupts the blocked command, if there is one. Any goroutine may call it.
func (c *conn) interruptSuspended(cause error) {
	if p := c.suspension.Load(); p != nil {
		p.interrupt(cause)
	}
}

// park sends the replies so far and waits until the session resumes. It returns false if the
// connection was handed to the poller; this goroutine must then stop using it.
func (c *conn) park(p *suspension) bool {
	c.out.send(true) // On an error, c.ctx is cancelled and the session is interrupted.
	c.releaseBatch()
	c.scanner.releaseIdle()
	c.batch.cmds = nil
	// The poller does not see input that the scanner or TLS has buffered.
	if h := c.srv.pollerFor(c); p.onInput == nil && h != nil && h.watch(c.socket, c.id) {
		if p.state.CompareAndSwap(suspended, parked) {
			return false
		}
		h.forget(c.socket)
		return true
	}
	c.disarm()
	if p.state.CompareAndSwap(suspended, reading) {
		c.readAhead(p)
		<-p.resumed
	}
	c.disarm()
	return true
}

// unpark continues serving a parked connection.
func (c *conn) unpark() error {
	c.srv.pollerFor(c).forget(c.socket)
	c.disarm()
	if err := c.finishBatch(c.resume(), 0); err != nil {
		return err
	}
	return c.loop()
}

// readParked reads ahead on a parked connection until the session resumes.
func (c *conn) readParked(p *suspension) error {
	c.disarm()
	c.readAhead(p)
	if c.readErr == nil {
		c.srv.pollerFor(c).rearm(c.socket, c.id, false) // The input may not have fit into the buffer.
	}
	<-p.resumed
	return c.unpark()
}

// resume calls Session.Resume.
func (c *conn) resume() (keep bool) {
	c.suspension.Store(nil)
	c.active = time.Now()
	c.out.hold()
	return c.session.Resume(c.ctx, &c.w)
}

// readAhead fills the input buffer until the session resumes, the buffer limit is reached or the
// client disconnects.
func (c *conn) readAhead(p *suspension) {
	for p.state.Load() == reading {
		if p.onInput != nil && c.scanner.start < c.scanner.end {
			p.onInput()
			return
		}
		if p.onInput == nil && !c.roomAhead() {
			return
		}
		n, full, err := c.scanner.fill(&c.source)
		if n > 0 {
			c.arrived(n, full)
		}
		if err == nil {
			continue
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			c.readErr = err
			c.cancel(ErrDisconnected)
			p.interrupt(ErrDisconnected)
			return
		}
		// The deadline was stale, or was set by Shutdown, which has already interrupted the
		// session.
		if p.state.Load() == reading {
			c.disarm()
		}
	}
}

// roomAhead reports whether more input may be buffered behind a blocked command. The limit is the
// size of one request, and half of the input budget must be free.
func (c *conn) roomAhead() bool {
	all := &c.srv.input
	return c.scanner.end-c.scanner.start < c.srv.cfg.MaxRequestBytes && all.used.Load() < all.max/2
}

// pollerFor returns the poller, which it opens on first use. It returns nil if the connection cannot
// be parked.
func (s *Server) pollerFor(c *conn) *poller {
	if c.socket == nil {
		return nil
	}
	s.openPollerOnce.Do(func() {
		h, err := openPoller(s.onPollerEvent)
		if err != nil {
			s.cfg.Logger.Info().Err(err).Msg("cannot open the connection poller; each blocked client keeps a goroutine")
			return
		}
		s.poller = h
	})
	return s.poller
}

// onPollerEvent handles a hang-up or input on a suspended connection.
func (s *Server) onPollerEvent(id int64, gone bool) {
	s.mu.Lock()
	c := s.conns[id]
	s.mu.Unlock()
	switch {
	case c == nil:
	case gone:
		c.cancel(ErrDisconnected)
		c.interruptSuspended(ErrDisconnected)
	default:
		c.onInput()
	}
}

// onInput starts a goroutine that reads from a parked connection.
func (c *conn) onInput() {
	p := c.suspension.Load()
	switch {
	case p == nil:
	case p.state.CompareAndSwap(parked, reading):
		go c.work(func() error { return c.readParked(p) })
	case p.state.Load() != resumedOnce: // The connection's goroutine is about to park it.
		c.srv.pollerFor(c).rearm(c.socket, c.id, true)
		yield.Once() // The event fires again immediately, and there may be only one processor.
	}
}
