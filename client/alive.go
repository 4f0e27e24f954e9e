package client

import (
	"context"
	"errors"
	"time"
)

// A frozen server or a load balancer that has dropped a connection leaves the socket open, so only the absence of
// replies reveals it. The pool has two ways to notice that:
//
//   - If it knows or can ask how long a request takes, it leaves a connection that stays silent for longer (doPatiently).
//   - Otherwise it sends PING on another connection (whileAlive). Behind a load balancer, that may reach another node.
//
// The second also lets the pool leave a frozen leader as soon as the cluster has replaced it. A pool that only waits sends
// no PING while the replies to its slices arrive in time (monitorSlice).

const (
	// aliveInterval is the interval of liveness checks while a request is unanswered. leaderInterval replaces it
	// at a node that leads a partition.
	aliveInterval  = 3 * time.Second
	leaderInterval = 500 * time.Millisecond
	// leaderSuspected is how long a leader may leave a PING unanswered before the pool asks for its successor.
	leaderSuspected = 750 * time.Millisecond
	// idleSilence is the time without any reply after which a pool that only waits checks the server.
	idleSilence = waitSlice + time.Second

	// repeatPatience is the silence after which a request is repeated if that is safe.
	repeatPatience = aliveInterval + callTimeout
	// writePatience is the longest silence before the outcome of a write is unknown. A transaction across partitions
	// may take 25 s on the slowest healthy disks, and a server that lacks memory takes as long to refuse a write.
	writePatience = 30 * time.Second
)

// errSilent aborts a request at an unresponsive server.
var errSilent = errors.New("the server stopped responding")

// probe connects to a server that responds, and tries each target at most once. It checks a new or
// idle connection with PING. A dead or frozen server is thus detected before a write is sent to it,
// whose outcome would be unknown.
func (c *Client) probe(ctx context.Context) error {
	for tried := 1; ; tried++ {
		if err := c.connect(ctx); err != nil || c.conn.trusted() {
			return err
		}
		last := tried >= c.targets()
		var timeout time.Duration // the last target gets the whole timeout of ping
		if !last {
			timeout = c.o.DialTimeout
			if deadline, ok := ctx.Deadline(); ok {
				timeout = min(timeout, time.Until(deadline)/2)
			}
		}
		err := once(ctx, timeout, c.ping)
		if !Uncertain(err) && !Unchanged(err) {
			return nil // any other error reply shows that the server responds
		}
		if last || c.conn != nil || ctx.Err() != nil {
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

// doWhileAlive is Do on a connected Client for a request that may take any time.
func (p *Pool) doWhileAlive(ctx context.Context, c *Client, args ...string) (Reply, error) {
	ctx, stop := p.whileAlive(ctx, c.next)
	defer stop()
	return c.Do(ctx, args...)
}

// doBounded is Do on a connected Client for a request that blocks for at most one slice of a wait.
func (p *Pool) doBounded(ctx context.Context, c *Client, repeatable bool, args ...string) (Reply, error) {
	if repeatable {
		return p.doMonitored(ctx, c, patience{least: repeatPatience, most: repeatPatience}, args...)
	}
	// No estimate shortens the time of a write. It cannot be repeated, and TCP may still recover from packet loss.
	return p.doMonitored(ctx, c, patience{least: writePatience, most: writePatience}, args...)
}

// doMonitored is doPatiently, but also leaves a frozen server.
func (p *Pool) doMonitored(ctx context.Context, c *Client, pt patience, args ...string) (Reply, error) {
	ctx, stop := p.monitor(ctx, c.next, pt.most)
	defer stop()
	return p.doPatiently(ctx, c, pt, args...)
}

// monitor is whileAlive if that finds a frozen server sooner than the request's own patience, and otherwise whileLeading.
func (p *Pool) monitor(ctx context.Context, addr int, patience time.Duration) (_ context.Context, stop func()) {
	if patience > repeatPatience {
		return p.whileAlive(ctx, addr)
	}
	return p.whileLeading(ctx, addr)
}

// monitorSlice is monitor for a request that blocks for a slice, after which its reply has a slack. An idle pool checks
// the server only if no slice or renewal has had a reply there for idleSilence. A slow server thus gets no checks.
func (p *Pool) monitorSlice(ctx context.Context, addr int, slack time.Duration) (_ context.Context, stop func()) {
	role := p.roleOf(addr)
	switch {
	case role.leads() && role.busy:
		return p.whileAlive(ctx, addr)
	case !role.leads() && slack <= repeatPatience:
		return ctx, func() {}
	}
	return watchdog(ctx, idleSilence, func(ctx context.Context) {
		if g := p.pingers[addr]; g.awaitIdleSilence(ctx) {
			g.awaitSilence(ctx, role, repeatPatience-idleSilence)
		}
	})
}

// whileAlive returns a context that also ends when the server at an address stops replying to PING.
func (p *Pool) whileAlive(ctx context.Context, addr int) (_ context.Context, stop func()) {
	role := p.roleOf(addr)
	return watchdog(ctx, role.checkInterval(), func(ctx context.Context) { p.pingers[addr].awaitSilence(ctx, role, callTimeout) })
}

// watchdog returns a context that also ends with errSilent when await returns. It calls await after a delay.
func watchdog(ctx context.Context, delay time.Duration, await func(context.Context)) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(delay, func() {
		await(ctx)
		cancel(errSilent)
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// whileLeading is whileAlive for a request with a timeout of its own. It checks only a leader.
func (p *Pool) whileLeading(ctx context.Context, addr int) (_ context.Context, stop func()) {
	if !p.roleOf(addr).leads() {
		return ctx, func() {}
	}
	return p.whileAlive(ctx, addr)
}

func (r role) checkInterval() time.Duration {
	if r.leads() {
		return leaderInterval
	}
	return aliveInterval
}

// newClientAt returns a Client outside the pool, which uses only the address with an index.
func (p *Pool) newClientAt(addr int) *Client {
	o := p.o
	o.Addrs = o.Addrs[addr : addr+1]
	return newClient(o, p.resolvers[addr:addr+1])
}

// pingIfIdle connects, and checks a new or idle connection. Unlike probe, it leaves the failover to its caller.
func (c *Client) pingIfIdle(ctx context.Context) error {
	if err := c.connect(ctx); err != nil || c.conn.trusted() {
		return err
	}
	if err := c.ping(ctx); Unchanged(err) || Uncertain(err) {
		return err
	}
	return nil // The user may lack the permission for PING.
}

func (c *Client) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := c.connect(ctx); err != nil {
		return err
	}
	replies, err := c.conn.handshake(ctx, [][]string{{"PING"}})
	if err != nil {
		return c.abandon(err)
	}
	return replies[0].Err()
}
