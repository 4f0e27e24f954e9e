package client

import (
	"bufio"
	"context"
	"errors"
	"net"
	"time"
)

type conn struct {
	net     net.Conn
	in      *bufio.Reader
	replied time.Time // when the last exchange succeeded
}

func newConn(nc net.Conn) *conn { return &conn{net: nc, in: bufio.NewReader(nc)} }

// past is a deadline that interrupts a blocked read or write.
var past = time.Unix(1, 0)

// exchange sends commands and reads their replies. After an error, including the end of ctx, the
// connection is unusable.
func (c *conn) exchange(ctx context.Context, commands [][]string) ([]Reply, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline() // the zero time means no deadline
	if err := c.net.SetDeadline(deadline); err != nil {
		return nil, err
	}
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		c.net.SetDeadline(past) // fails only on a closed connection
	})
	replies, err := c.roundTrip(commands)
	if !stop() {
		<-interrupted // otherwise it could interrupt a later exchange
		if err == nil {
			err = c.net.SetDeadline(time.Time{})
		} else if cause := context.Cause(ctx); !errors.Is(cause, context.DeadlineExceeded) {
			err = cause
		}
	}
	return replies, err
}

func (c *conn) roundTrip(commands [][]string) ([]Reply, error) {
	if _, err := c.net.Write(encode(commands)); err != nil {
		return nil, err
	}
	replies := make([]Reply, len(commands))
	for i := range replies {
		var err error
		if replies[i], err = read(c.in); err != nil {
			return nil, err
		}
	}
	c.replied = time.Now()
	return replies, nil
}
