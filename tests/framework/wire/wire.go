// Package wire is a small client of the Redis protocol for tests: it sends exactly what it is told to, repeats nothing by
// itself, and shows a reply as it came, so that an operation's end is known as well as it can be.
package wire

import (
	"bufio"
	"fmt"
	"net"
	"time"

	"kahuna/internal/redis/resp"
)

// Conn is one connection. It belongs to one goroutine; Close may be called from any.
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
	return &Conn{net: c, in: bufio.NewReaderSize(c, 16<<10), timeout: timeout}, nil
}

// Patient makes each Send and Receive fail after another timeout than connecting did.
func (c *Conn) Patient(timeout time.Duration) *Conn {
	c.timeout = timeout
	return c
}

// Close closes the connection.
func (c *Conn) Close() error { return c.net.Close() }

// Send sends commands in one write. After an error any number of them may have been taken.
func (c *Conn) Send(commands ...[]string) error {
	var b []byte
	for _, args := range commands {
		b = append(b, Encode(args...)...)
	}
	return c.Raw(b)
}

// Raw sends bytes as they are.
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

// Do sends one command and reads its reply. A reply that is an error is no error of Do.
func (c *Conn) Do(args ...string) (*Reply, error) {
	if err := c.Send(args); err != nil {
		return nil, err
	}
	return c.Receive()
}

// Encode is a command as a client sends it.
func Encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b
}

// Reply is a RESP2 or RESP3 reply.
type Reply = resp.Reply
