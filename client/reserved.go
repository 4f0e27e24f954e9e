package client

import (
	"context"
	"time"
)

// Waiters, in this process or in others, can use up the connections that a server accepts. A holder
// must still be able to renew and release. So the connection on which a lock or lease was granted
// becomes the pool's reserved connection to that server, and no other request may use it.

// cancelGrace is how long a cancelled request may still use the reserved connection. To interrupt
// the request is to close the connection.
const cancelGrace = 100 * time.Millisecond

// reserve makes the connection of c the reserved one. c gets the previous one, if there is any.
func (p *Pool) reserve(c *Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.conn != nil && p.open.Err() == nil {
		p.reserved[c.next], c.conn = c.conn, p.reserved[c.next]
	}
}

// takeReserved returns a Client with the reserved connection to the address with an index, or nil
// if that connection is in use or does not exist.
func (p *Pool) takeReserved(addr int) *Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reserved[addr] == nil {
		return nil
	}
	c := New(p.o)
	c.next, c.conn = addr, p.reserved[addr]
	p.reserved[addr] = nil
	return c
}

// nextReserved returns the index of the first address after addr that has a reserved connection. It
// returns addr if no other address has one.
func (p *Pool) nextReserved(addr int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := 1; i < len(p.reserved); i++ {
		if next := (addr + i) % len(p.reserved); p.reserved[next] != nil {
			return next
		}
	}
	return addr
}

// tryReserved is try for the requests of a holder. Each attempt prefers the reserved connection,
// which stays open after an error reply. A holder's requests alone do not refresh the routes.
func (p *Pool) tryReserved(ctx context.Context, name string, policy Policy, do func(context.Context, *Client) error) error {
	return p.tryAt(ctx, p.leaderOf(name), policy, func(ctx context.Context, c *Client) error {
		reserved := p.takeReserved(c.next)
		if reserved == nil {
			err := do(ctx, c)
			switch {
			case err == nil:
				p.reserve(c)
			case c.conn == nil && Unchanged(err):
				// No server accepts a new connection, and the grant may have come from another address.
				c.next = p.nextReserved(c.next)
			}
			return err
		}
		ctx, cancel := withGrace(ctx)
		defer cancel()
		err := do(ctx, reserved)
		p.reserve(reserved)
		p.put(reserved)
		if Unchanged(err) || Uncertain(err) {
			c.leave()
		}
		return err
	})
}

// withGrace returns a context that has the deadline of ctx and is cancelled cancelGrace after it.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		sleep(late, cancelGrace)
		cancel(context.Cause(ctx))
	})
	bounded, release := late, context.CancelFunc(func() {})
	if deadline, ok := ctx.Deadline(); ok {
		bounded, release = context.WithDeadline(late, deadline)
	}
	return bounded, func() {
		stop()
		release()
		cancel(nil)
	}
}
