package client

import (
	"context"
	"errors"
	"time"
)

// aliveInterval is the interval of liveness checks while a request is unanswered.
const aliveInterval = 3 * time.Second

// errSilent aborts a request at an unresponsive server.
var errSilent = errors.New("the server stopped responding")

// probe connects to a server that responds, and tries each address at most once. It checks a new or
// idle connection with PING. A dead or frozen server is thus detected before a write is sent to it,
// whose outcome would be unknown.
func (c *Client) probe(ctx context.Context) error {
	for left := len(c.o.Addrs); ; left-- {
		if err := c.connect(ctx); err != nil || time.Since(c.conn.replied) < idleTrusted {
			return err
		}
		var timeout time.Duration // the last address gets the whole timeout of ping
		if left > 1 {
			timeout = c.o.DialTimeout
			if deadline, ok := ctx.Deadline(); ok {
				timeout = min(timeout, time.Until(deadline)/2)
			}
		}
		err := once(ctx, timeout, c.ping)
		if !Uncertain(err) && !Unchanged(err) {
			return nil // any other error reply shows that the server responds
		}
		if left == 1 || c.conn != nil || ctx.Err() != nil {
			return withoutEffect(err)
		}
	}
}

// withoutEffect converts an Uncertain error of a request that cannot have changed anything.
func withoutEffect(err error) error {
	if Uncertain(err) {
		return &UnreachableError{errors.New(err.Error())}
	}
	return err
}

// doWhileAlive is Do on a connected Client, but fails if the server stops replying to PING. The
// connection alone does not reveal a frozen server, because its kernel keeps the socket open.
func (p *Pool) doWhileAlive(ctx context.Context, c *Client, args ...string) (Reply, error) {
	addr := c.next
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(aliveInterval, func() {
		check := p.joinCheck(addr)
		defer p.leaveCheck(check)
		select {
		case <-ctx.Done():
		case <-check.ctx.Done():
			cancel(errSilent)
		}
	})
	defer watchdog.Stop()
	return c.Do(ctx, args...)
}

// livenessCheck pings one server over one connection, for all requests that wait there.
type livenessCheck struct {
	ctx      context.Context // ends when the server is silent or no request is left
	cancel   context.CancelFunc
	requests int // guarded by Pool.mu
}

// joinCheck returns the check of the address with an index, and starts it if necessary. The caller
// must call leaveCheck.
func (p *Pool) joinCheck(addr int) *livenessCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	check := p.checks[addr]
	if check == nil || check.ctx.Err() != nil {
		check = &livenessCheck{}
		check.ctx, check.cancel = context.WithCancel(context.Background())
		p.checks[addr] = check
		o := p.o
		o.Addrs = o.Addrs[addr : addr+1]
		go check.run(New(o))
	}
	check.requests++
	return check
}

func (p *Pool) leaveCheck(check *livenessCheck) {
	p.mu.Lock()
	defer p.mu.Unlock()
	check.requests--
	if check.requests == 0 {
		check.cancel()
	}
}

func (l *livenessCheck) run(c *Client) {
	defer c.Close()
	defer l.cancel()
	for !c.silent(l.ctx) && sleep(l.ctx, aliveInterval) {
	}
}

// silent reports whether the server sends no reply at all. An error reply counts as a reply.
func (c *Client) silent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := c.Try(ctx, Policy{Repeatable: true, Harmless: true}, c.ping)
	_, replied := errors.AsType[*ServerError](err)
	return err != nil && !replied
}

func (c *Client) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := c.Do(ctx, "PING")
	return err
}
