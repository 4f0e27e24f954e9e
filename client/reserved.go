package client

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"
)

// Waiters, in this process or in others, can use up the connections that a server accepts. A holder
// must still be able to renew and release. So the connection on which a lock or lease was granted
// becomes the pool's reserved connection to that server, and no other request may use it.
//
// If a request times out on that connection, the next attempt opens a new one, which the server may refuse. The old
// connection therefore stays open as the overdue one, until a request of a holder succeeds or its replies arrive (late.go).

// cancelDelay is how long a cancelled request may still use the reserved connection. An interruption
// makes the connection overdue.
const cancelDelay = 100 * time.Millisecond

// reserve makes the connection of c the reserved one. c gets the previous one, if there is any.
func (p *Pool) reserve(c *Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.conn != nil && p.open.Err() == nil {
		p.reserved[c.next], c.conn = c.conn, p.reserved[c.next]
	}
}

// keepOverdue makes c the overdue connection to the address with an index, and closes the previous one.
func (p *Pool) keepOverdue(addr int, c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open.Err() == nil {
		if handle := c.onLate; handle != nil {
			c.onLate = nil
			p.readLate(addr, c, handle)
		}
		p.overdue[addr], c = c, p.overdue[addr]
	}
	if c != nil {
		c.net.Close()
	}
}

// keepIfAwaited is keepOverdue for a connection that was not the reserved one. It keeps only one with late renewals, and
// replaces no other.
func (p *Pool) keepIfAwaited(addr int, c *conn) {
	p.mu.Lock()
	free := p.overdue[addr] == nil
	p.mu.Unlock()
	if free && c.onLate != nil {
		p.keepOverdue(addr, c)
	} else {
		c.net.Close()
	}
}

func (p *Pool) closeOverdue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.overdue {
		if c != nil {
			c.net.Close()
		}
	}
	clear(p.overdue)
}

// take returns a Client with the connection to the address with an index in p.reserved or p.overdue, or nil
// if that connection is in use or does not exist.
func (p *Pool) take(from []*conn, addr int) *Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	if from[addr] == nil {
		return nil
	}
	c := newClient(p.o, p.resolvers)
	c.next, c.conn = addr, from[addr]
	from[addr] = nil
	if c.conn.stopReading != nil {
		c.conn.stopReading()
	}
	return c
}

// takeIfRefused replaces c if err says that its server accepts no more connections. It closes c and returns a Client with
// the first reserved or overdue connection from the address of c on. It returns nil if there is none, or after any other error.
func (p *Pool) takeIfRefused(c *Client, err error) *Client {
	if !Unchanged(err) || !strings.Contains(err.Error(), tooManyClients) {
		return nil
	}
	for i := range p.o.Addrs {
		for _, from := range [][]*conn{p.reserved, p.overdue} {
			if taken := p.take(from, (c.next+i)%len(from)); taken != nil {
				c.Close()
				return taken
			}
		}
	}
	return nil
}

// useTaken calls do with a Client from take, and gives its connection back.
func (p *Pool) useTaken(ctx context.Context, taken *Client, do func(context.Context, *Client) error) error {
	ctx, cancel := withCancelDelay(ctx)
	defer cancel()
	taken.keepOverdue = p.keepOverdue
	err := do(ctx, taken)
	taken.keepOverdue = nil
	if Unchanged(err) || Uncertain(err) {
		taken.demote()
	}
	p.reserve(taken)
	p.put(taken)
	return err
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

// tryReserved is try for the requests of a holder. A holder's requests alone do not refresh the routes.
func (p *Pool) tryReserved(ctx context.Context, name string, policy Policy, do func(context.Context, *Client) error) error {
	var last error
	return p.tryAt(ctx, p.leaderOf(name), policy, func(ctx context.Context, c *Client) error {
		last = p.useReserved(ctx, c, wantsNewConnection(last), do)
		return last
	})
}

// wantsNewConnection reports whether a holder opens a connection for the attempt after an error. If there was no
// reply, a load balancer or a firewall may have dropped all open connections, and a TTL has no time to try each. If a
// node is unavailable, only a new connection reaches another one behind a load balancer or a host name.
func wantsNewConnection(err error) bool {
	_, unreachable := errors.AsType[*UnreachableError](err)
	return Uncertain(err) || Unchanged(err) && !unreachable && !serverErrorHas(err, tooManyClients)
}

// onceReserved makes one attempt of tryReserved at an address. After a failure, the pool continues at the next address.
func (p *Pool) onceReserved(addr int, timeout time.Duration, fresh bool, do func(context.Context, *Client) error) error {
	var failed error
	closed := p.tryAt(context.Background(), addr, Policy{Attempt: timeout}, func(ctx context.Context, c *Client) error {
		failed = p.useReserved(ctx, c, fresh, do)
		if (Unchanged(failed) || Uncertain(failed)) && c.conn != nil {
			c.leave()
		}
		return nil
	})
	return cmp.Or(closed, failed)
}

// useReserved calls do with the reserved connection to the address of c, which stays open after an error reply.
// If that connection is missing or in use, it calls do with c. With fresh, it opens a new connection instead.
// If the server refuses a new connection, it calls do again with any reserved or overdue one.
func (p *Pool) useReserved(ctx context.Context, c *Client, fresh bool, do func(context.Context, *Client) error) (err error) {
	defer func() {
		if err == nil {
			p.closeOverdue()
		}
	}()
	var reserved *Client
	if fresh {
		c.Close()
	} else {
		reserved = p.take(p.reserved, c.next)
	}
	if reserved == nil {
		if !fresh {
			c.keepOverdue = p.keepIfAwaited
		}
		err = do(ctx, c)
		c.keepOverdue = nil
		reserved = p.takeIfRefused(c, err)
	}
	if reserved == nil {
		switch {
		case err == nil:
			p.reserve(c)
			if fresh {
				c.Close()
			}
		case c.conn == nil && Unchanged(err) && c.untried == 0:
			// No server accepts a new connection, and the grant may have come from another address.
			c.next = p.nextReserved(c.next)
		}
		return err
	}
	c.next = reserved.next
	err = p.useTaken(ctx, reserved, do)
	if Unchanged(err) || Uncertain(err) {
		c.Close()
		c.leave()
	}
	return err
}

// tryApart is try for the checks of a holder. Their failures do not move the pool, and with it the renewals, to another
// address.
func (p *Pool) tryApart(ctx context.Context, name string, policy Policy, do func(context.Context, *Client) error) error {
	if err := context.Cause(p.open); err != nil {
		return err
	}
	ctx, cancel := within(ctx, p.open)
	defer cancel()
	c := p.get(p.leaderOf(name))
	defer p.put(c)
	return c.Try(ctx, policy, func(ctx context.Context) error { return p.useApart(ctx, c, do) })
}

// onceApart makes one attempt of tryApart. Each earlier failure moves it to the next address, on a new connection.
func (p *Pool) onceApart(addr int, timeout time.Duration, failures int, do func(context.Context, *Client) error) error {
	c := p.get(addr)
	defer p.put(c)
	if failures > 0 {
		c.Close()
		c.next = (c.next + failures) % len(p.o.Addrs)
	}
	err := once(p.open, timeout, func(ctx context.Context) error { return p.useApart(ctx, c, do) })
	if wantsNewConnection(err) {
		c.demote()
	}
	return err
}

// useApart calls do with c, so that a slow check does not occupy the reserved connection. It borrows that connection only
// if the server refuses another, because a LOCKBREAK must be detected then too.
func (p *Pool) useApart(ctx context.Context, c *Client, do func(context.Context, *Client) error) error {
	err := do(ctx, c)
	if reserved := p.takeIfRefused(c, err); reserved != nil {
		return p.useTaken(ctx, reserved, do)
	}
	if serverErrorHas(err, tooManyClients) {
		c.Close()
	}
	return err
}

// withCancelDelay returns a context that has the deadline of ctx and is cancelled cancelDelay after it.
func withCancelDelay(ctx context.Context) (context.Context, context.CancelFunc) {
	late, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		sleep(late, cancelDelay)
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
