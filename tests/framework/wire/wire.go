// Package wire is a minimal RESP client for tests. It never retries and returns replies unchanged,
// so a test knows as much as possible about each operation's outcome.
package wire

import (
	"bufio"
	"fmt"
	"net"
	"time"

	"kahuna/internal/redis/resp"
)

// Conn is a connection. Only Close is safe for concurrent use.
type Conn struct {
	net     net.Conn
	in      *bufio.Reader
	timeout time.Duration
}

// Dial connects to addr. Each Send and each Receive fails after timeout.
func Dial(addr string, timeout time.Duration) (*Conn, error) {
	c, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, err
	}
	return New(c, timeout), nil
}

// New is Dial for an open connection.
func New(c net.Conn, timeout time.Duration) *Conn {
	return &Conn{net: c, in: bufio.NewReaderSize(c, 16<<10), timeout: timeout}
}

// WithTimeout replaces the timeout of Send and Receive.
func (c *Conn) WithTimeout(timeout time.Duration) *Conn {
	c.timeout = timeout
	return c
}

// Close closes the connection.
func (c *Conn) Close() error { return c.net.Close() }

// Send sends the commands in one write. After an error the server may have received any of them.
func (c *Conn) Send(commands ...[]string) error {
	var b []byte
	for _, args := range commands {
		b = append(b, Encode(args...)...)
	}
	return c.Raw(b)
}

// Raw sends b unchanged.
func (c *Conn) Raw(b []byte) error {
	if err := c.net.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := c.net.Write(b)
	return err
}

// Receive reads one reply.
func (c *Conn) Receive() (*Reply, error) {
	if err := c.net.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, err
	}
	return resp.ReadReply(c.in)
}

// Do sends one command and reads its reply. An error reply is returned as a reply.
func (c *Conn) Do(args ...string) (*Reply, error) {
	if err := c.Send(args); err != nil {
		return nil, err
	}
	return c.Receive()
}

// Encode returns the RESP encoding of a command.
func Encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b
}

// Reply is a RESP2 or RESP3 reply.
type Reply = resp.Reply
