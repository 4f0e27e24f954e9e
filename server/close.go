package server

import (
	"errors"
	"io"
	"net"
	"runtime/debug"
	"time"
)

// sendCloseReason sends the client the reason why the connection ends, in the cases where Redis
// does.
func (c *conn) sendCloseReason(why error) {
	var perr *protocolError
	switch {
	case errors.Is(why, errDone):
		c.needsLinger = true
		return
	case errors.Is(why, errReserved):
		perr = &protocolError{c.reserved.Reject()}
	case errors.As(why, &perr):
		c.srv.count.protocolErrors.Add(1)
	case errors.Is(why, errInputMemory):
		perr = &protocolError{"OOM input buffers of all clients are full"}
	default:
		return
	}
	if perr.text == "" {
		c.srv.warn(c, "closed a connection that sent an HTTP request (POST or Host:) to the Redis port: possible cross-protocol attack")
		return
	}
	c.srv.cfg.Logger.Debug().Int64("connection", c.id).Str("error", perr.text).Msg("connection closed")
	c.w.Error(perr.text)
	c.needsLinger = c.out.send(true) == nil
}

// linger briefly discards what the client still sends. Closing a socket with unread input resets
// the connection, and the client could lose the last reply.
func (c *conn) linger() {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	// A TLS client may buffer the close notification with the last reply, and would see no change on its socket.
	if tcp, ok := c.raw.(*net.TCPConn); ok && c.raw != c.nc {
		tcp.CloseWrite()
	}
	c.raw.SetReadDeadline(time.Now().Add(lingerTime))
	io.CopyN(io.Discard, c.raw, lingerBytes)
}

// end closes the connection immediately and reports whether this call closed it. Any goroutine may
// call it.
func (c *conn) end(cause error) bool {
	if !c.ended.CompareAndSwap(false, true) {
		return false
	}
	c.out.close()
	c.cancel(cause)
	c.interruptSuspended(cause)
	c.raw.Close()
	return true
}

// finish closes the session and waits for the connection's goroutines.
func (c *conn) finish() {
	c.closeSession()
	c.out.close()
	if c.needsLinger {
		c.linger()
	}
	if c.ctx.Err() == nil && c.raw != c.nc {
		c.nc.Close() // This sends the TLS close notification.
	}
	c.end(ErrDisconnected)
	c.out.pushers.Wait()
	c.releaseMemory()
}

func (c *conn) closeSession() {
	defer c.recovered("session close")
	if c.session != nil {
		c.session.Close()
	}
}

// recovered recovers from a panic and logs it, so that only this connection ends.
func (c *conn) recovered(where string) {
	if value := recover(); value != nil {
		c.srv.count.panics.Add(1)
		c.srv.cfg.Logger.Error().Int64("connection", c.id).Str("remote", address(c.nc.RemoteAddr())).Str("in", where).
			Interface("panic", value).Bytes("stack", debug.Stack()).Msg("panic, connection closed")
	}
}
