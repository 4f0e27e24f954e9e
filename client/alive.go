package client

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

// A frozen server or a load balancer that has dropped a connection leaves the socket open, so only the absence of
// replies reveals it. The pool has two ways to notice that:
//
//   - If it knows or can ask how long a request takes, it leaves a connection that stays silent for longer (doPatiently).
//   - Otherwise it sends PING on another connection (whileAlive). Behind a load balancer, that may reach another node.
//
// The second also lets the pool leave a frozen leader as soon as the cluster has replaced it.

const (
	// aliveInterval is the interval of liveness checks while a request is unanswered. leaderInterval replaces it
	// at a node that leads a partition.
	aliveInterval  = 3 * time.Second
	leaderInterval = 500 * time.Millisecond
	// leaderSuspected is how long a leader may leave a PING unanswered before the pool asks for its successor.
	leaderSuspected = 750 * time.Millisecond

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

// whileAlive returns a context that also ends when the server at an address stops replying to PING.
func (p *Pool) whileAlive(ctx context.Context, addr int) (_ context.Context, stop func()) {
	role := p.roleOf(addr)
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(role.checkInterval(), func() {
		check := p.joinCheck(addr, role)
		defer p.leaveCheck(check)
		select {
		case <-ctx.Done():
		case <-check.silent:
			cancel(errSilent)
		}
	})
	return ctx, func() {
		watchdog.Stop()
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

// livenessCheck pings one server over one connection, for all requests that wait there.
type livenessCheck struct {
	silent chan struct{} // closed when the server is silent
	// Pool.mu guards these.
	requests int
	left     time.Time // when the last request left
}

// joinCheck returns the check of the address with an index, and starts it if necessary. The caller
// must call leaveCheck.
func (p *Pool) joinCheck(addr int, r role) *livenessCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.checks[addr] == nil {
		p.checks[addr] = &livenessCheck{silent: make(chan struct{})}
		go p.runCheck(addr, r)
	}
	p.checks[addr].requests++
	return p.checks[addr]
}

func (p *Pool) leaveCheck(check *livenessCheck) {
	p.mu.Lock()
	defer p.mu.Unlock()
	check.requests--
	check.left = time.Now()
}

// newClientAt returns a Client outside the pool, which uses only the address with an index.
func (p *Pool) newClientAt(addr int) *Client {
	o := p.o
	o.Addrs = o.Addrs[addr : addr+1]
	return newClient(o, p.resolvers[addr:addr+1])
}

func (p *Pool) runCheck(addr int, r role) {
	c := p.newClientAt(addr)
	defer c.Close()
	for {
		silent := p.isSilent(c, addr, r)
		if !silent {
			r = p.roleOf(addr)
			sleep(p.open, r.checkInterval())
		}
		if p.endCheck(addr, silent) {
			return
		}
	}
}

// endCheck ends the check of an address if the server is silent or no request has needed the check for a while.
func (p *Pool) endCheck(addr int, silent bool) (ended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	check := p.checks[addr]
	closed := p.open.Err() != nil
	if !silent && !closed && (check.requests > 0 || time.Since(check.left) < aliveInterval) {
		return false
	}
	if silent && !closed {
		close(check.silent)
	}
	p.checks[addr] = nil
	return true
}

// isSilent reports whether the server of c sends no reply at all. An error reply counts as a reply. A leader
// has only until another node has replaced it.
func (p *Pool) isSilent(c *Client, addr int, r role) bool {
	ctx, cancel := context.WithTimeout(p.open, callTimeout)
	defer cancel()
	// A node that stops has given up its leaderships and refuses connections, but it still completes its requests.
	var stopping atomic.Bool
	if r.leads() {
		suspicion := time.AfterFunc(leaderSuspected, func() {
			p.awaitSuccessor(ctx, addr, r)
			if !stopping.Load() {
				cancel()
			}
		})
		defer suspicion.Stop()
	}
	err := c.Try(ctx, Policy{Repeatable: true, Harmless: true}, func(ctx context.Context) error {
		err := c.ping(ctx)
		stopping.Store(errors.Is(err, syscall.ECONNREFUSED))
		return err
	})
	_, replied := errors.AsType[*ServerError](err)
	return err != nil && !replied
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
