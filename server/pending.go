package server

import "time"

// A batch ends where a read or a limit ends, which can be in the middle of the client's pipeline. These methods tell a
// session whether its batch has been the whole pipeline.

// truncated implements ConnInfo.Truncated.
func (c *conn) truncated() bool {
	largeRead := c.lastReadBytes >= inputBytesMin
	return c.scanner.midCommand() || (largeRead && c.socketHasInput())
}

// moreInput implements ConnInfo.MoreInput. It reads, because TLS can hold input that the socket no longer shows.
func (c *conn) moreInput(wait time.Duration) bool {
	if c.scanner.midCommand() {
		return true
	}
	if c.readErr != nil {
		return false
	}
	c.nc.SetReadDeadline(time.Now().Add(wait))
	defer c.disarm()
	arrived, _ := c.readOnce()
	return arrived || c.socketHasInput() // The deadline can expire before the read begins.
}

func (c *conn) socketHasInput() bool { return c.socket != nil && readable(c.socket) }
