package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	idleMax = 64 // idle connections that a Pool keeps
	// idleTrusted is how long after its last reply a connection is used without a PING first.
	idleTrusted = 500 * time.Millisecond
)

// Pool is a client that is safe for concurrent use. Each request in flight has its own connection,
// and one more is reserved for renewals, so blocked requests never delay a renewal. All requests go
// to one address until it fails or stops responding, and then to the next.
type Pool struct {
	keyspace
	o     Options
	open  context.Context // cancelled by Close
	close context.CancelCauseFunc

	mu   sync.Mutex
	next int       // index of the address in use
	idle []*Client // connected to that address
	// These have one element for each address, which may be nil.
	reserved []*conn // for renewals; nil while in use
	checks   []*livenessCheck
}

// NewPool returns a Pool that connects on first use.
func NewPool(o Options) *Pool {
	o.Addrs = slices.Clone(o.Addrs)
	p := &Pool{o: o, reserved: make([]*conn, len(o.Addrs)), checks: make([]*livenessCheck, len(o.Addrs))}
	p.keyspace.send = p.call
	p.open, p.close = context.WithCancelCause(context.Background())
	if len(o.Addrs) == 0 {
		p.close(errors.New("Options.Addrs is empty; give at least one HOST:PORT"))
	}
	return p
}

// Close interrupts all requests, stops all renewals and cancels the contexts of holds and leases.
// Those that were not released before expire on the server.
func (p *Pool) Close() {
	p.close(ErrClosed)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropIdle()
	for _, c := range p.reserved {
		if c != nil {
			c.net.Close()
		}
	}
	clear(p.reserved)
}

func (p *Pool) dropIdle() {
	for _, c := range p.idle {
		c.Close()
	}
	p.idle = nil
}

func (p *Pool) get() *Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		c := p.idle[last]
		p.idle = p.idle[:last]
		return c
	}
	c := New(p.o)
	c.next = p.next
	return c
}

func (p *Pool) put(c *Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.conn == nil || c.next != p.next || len(p.idle) >= idleMax || p.open.Err() != nil {
		c.Close()
		return
	}
	p.idle = append(p.idle, c)
}

// failOver switches to another address, unless another request has already done so.
func (p *Pool) failOver(from, to int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == from && from != to {
		p.next = to
		p.dropIdle()
	}
}

// try is Client.Try on a connection of the pool. The pool follows the connection's failovers.
func (p *Pool) try(ctx context.Context, policy Policy, do func(context.Context, *Client) error) error {
	if err := context.Cause(p.open); err != nil {
		return err
	}
	ctx, cancel := within(ctx, p.open)
	defer cancel()
	c := p.get()
	defer p.put(c)
	at := c.next
	follow := func() {
		if !errors.Is(ctx.Err(), context.Canceled) { // a cancellation is not the server's fault
			p.failOver(at, c.next)
			at = c.next
		}
	}
	defer follow()
	return c.Try(ctx, policy, func(ctx context.Context) error {
		follow()
		return do(ctx, c)
	})
}

// within returns a context that also ends with other, and then has its cause.
func within(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// retry runs do on a responsive connection until it succeeds or must not be repeated. An error is
// Unchanged only if no attempt can have taken effect.
func (p *Pool) retry(ctx context.Context, repeatable bool, do func(context.Context, *Client) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	policy := Policy{Repeatable: repeatable}
	if _, bounded := ctx.Deadline(); !bounded {
		policy.Unreachable = reachTimeout
	}
	var uncertain error
	err := p.try(ctx, policy, func(ctx context.Context, c *Client) error {
		if err := c.probe(ctx); err != nil {
			return err
		}
		err := do(ctx, c)
		if Uncertain(err) {
			uncertain = err
		}
		return err
	})
	if uncertain != nil && Unchanged(err) {
		err = uncertain
	}
	return interrupted(ctx, err)
}

// interrupted adds the error of ctx to err if ctx has ended.
func interrupted(ctx context.Context, err error) error {
	ended := ctx.Err()
	if end, bounded := ctx.Deadline(); ended == nil && bounded && time.Until(end) <= 0 {
		ended = context.DeadlineExceeded // the connection's deadline can fire first
	}
	if err == nil || ended == nil || errors.Is(err, ended) {
		return err
	}
	return fmt.Errorf("%w: %w", ended, err)
}

// call sends one command.
func (p *Pool) call(ctx context.Context, repeatable bool, args ...string) (r Reply, err error) {
	err = p.retry(ctx, repeatable, func(ctx context.Context, c *Client) (err error) {
		r, err = p.doWhileAlive(ctx, c, args...)
		return err
	})
	return r, err
}

// stateful are the commands that change the state of a connection.
var stateful = []string{"AUTH", "BEGIN", "COMMIT", "DISCARD", "EXEC", "HELLO", "MONITOR", "MULTI", "PSUBSCRIBE",
	"QUIT", "READONLY", "RESET", "ROLLBACK", "SELECT", "SSUBSCRIBE", "SUBSCRIBE", "WATCH"}

func checkStateless(args []string) error {
	if len(args) == 0 {
		return errors.New("the command is empty")
	}
	name := strings.ToUpper(args[0])
	has := func(word string) bool {
		return slices.ContainsFunc(args[1:], func(a string) bool { return strings.EqualFold(a, word) })
	}
	if slices.Contains(stateful, name) || name == "LEASE" && has("CONNECTION") || name == "CLIENT" && (has("REPLY") || has("TRACKING")) {
		return fmt.Errorf("this %s command changes the state of a pooled connection; use Pool.Txn or a Client", name)
	}
	return nil
}

// Do sends any command that does not change the state of its connection. It may block. Do retries
// only errors that guarantee no effect. An error reply is returned as a *ServerError.
func (p *Pool) Do(ctx context.Context, args ...string) (Reply, error) {
	if err := checkStateless(args); err != nil {
		return Reply{}, err
	}
	return p.call(ctx, false, args...)
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return ctx.Err() == nil
	}
}
