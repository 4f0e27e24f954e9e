package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// balancer is a load balancer in front of a fake server. It can forget its connections.
type balancer struct {
	// Connections up to the number forgotten stay open, but pass nothing in either direction.
	dialed, forgotten atomic.Int64
	open              atomic.Int64
}

// forget makes the open connections silent.
func (n *balancer) forget() { n.forgotten.Store(n.dialed.Load()) }

// freeze also makes all later connections silent.
func (n *balancer) freeze() { n.forgotten.Store(1 << 62) }

type balancedConn struct {
	net.Conn
	n      *balancer
	number int64
	closed atomic.Bool
}

func (c *balancedConn) silent() bool { return c.number <= c.n.forgotten.Load() }

func (c *balancedConn) Write(b []byte) (int, error) {
	if c.silent() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *balancedConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.silent() {
			return n, err
		}
	}
}

func (c *balancedConn) Close() error {
	if !c.closed.Swap(true) {
		c.n.open.Add(-1)
	}
	return c.Conn.Close()
}

// through returns options whose connections pass through n.
func (n *balancer) through(o Options) Options {
	dial := o.Dial
	o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		n.open.Add(1)
		return &balancedConn{Conn: c, n: n, number: n.dialed.Add(1)}, nil
	}
	return o
}

// balanced runs a test with a Pool that reaches the fake server through a balancer.
func balanced(t *testing.T, test func(t *testing.T, f *fake, n *balancer, p *Pool)) {
	t.Helper()
	bubble(t, func(t *testing.T, f *fake) {
		n := &balancer{}
		p := NewPool(n.through(f.options()))
		defer p.Close()
		test(t, f, n, p)
	})
}

// stall delays a reply. Only a function in f.before may call it.
func (f *fake) stall(d time.Duration) {
	f.mu.Unlock()
	defer f.mu.Lock()
	time.Sleep(d)
}

// intercept sets f.before.
func (f *fake) intercept(before func(call string) string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = before
}
