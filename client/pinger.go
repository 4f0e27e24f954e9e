package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// checkLinger is how long a check outlasts its requests. The next late slice then needs no new connection.
const checkLinger = idleSilence + leaderInterval

// pinger checks whether the server at one address of a Pool responds.
type pinger struct {
	pool *Pool
	addr int

	mu      sync.Mutex
	check   *livenessCheck // nil unless one is running
	replied time.Time      // see noteReply
}

// livenessCheck pings one server over one connection, for all requests that wait there.
type livenessCheck struct {
	silent chan struct{} // closed when the server is silent
	// pinger.mu guards these.
	requests int
	left     time.Time // when the last request left
}

// noteReply records that the server has answered a slice or a renewal.
func (g *pinger) noteReply() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replied = time.Now()
}

// awaitIdleSilence waits until noteReply has not been called for idleSilence. It returns false if ctx ends first.
func (g *pinger) awaitIdleSilence(ctx context.Context) bool {
	for {
		g.mu.Lock()
		left := time.Until(g.replied.Add(idleSilence))
		g.mu.Unlock()
		if left <= 0 || !sleep(ctx, left) {
			return ctx.Err() == nil
		}
	}
}

// awaitSilence returns when the check finds the server silent, or ctx ends. If it starts the check, timeout applies to
// the first PING.
func (g *pinger) awaitSilence(ctx context.Context, r role, timeout time.Duration) {
	check := g.join(r, timeout)
	defer g.leave(check)
	select {
	case <-ctx.Done():
	case <-check.silent:
	}
}

func (g *pinger) join(r role, timeout time.Duration) *livenessCheck {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.check == nil {
		g.check = &livenessCheck{silent: make(chan struct{})}
		go g.run(r, timeout)
	}
	g.check.requests++
	return g.check
}

func (g *pinger) leave(check *livenessCheck) {
	g.mu.Lock()
	defer g.mu.Unlock()
	check.requests--
	check.left = time.Now()
}

func (g *pinger) run(r role, timeout time.Duration) {
	c := g.pool.newClientAt(g.addr)
	defer c.Close()
	for ; ; timeout = callTimeout {
		silent := g.isSilent(c, r, timeout)
		if !silent {
			r = g.pool.roleOf(g.addr)
			sleep(g.pool.open, r.checkInterval())
		}
		if g.end(silent) {
			return
		}
	}
}

// end ends the check if the server is silent or no request has needed the check for a while.
func (g *pinger) end(silent bool) (ended bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	closed := g.pool.open.Err() != nil
	if !silent && !closed && (g.check.requests > 0 || time.Since(g.check.left) < checkLinger) {
		return false
	}
	if silent && !closed {
		close(g.check.silent)
	}
	g.check = nil
	return true
}

// isSilent reports whether the server of c sends no reply at all. An error reply counts as a reply. A leader
// has only until another node has replaced it.
func (g *pinger) isSilent(c *Client, r role, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(g.pool.open, timeout)
	defer cancel()
	// A node that stops has given up its leaderships and refuses connections, but it still completes its requests.
	var stopping atomic.Bool
	if r.leads() {
		suspicion := time.AfterFunc(leaderSuspected, func() {
			g.pool.awaitSuccessor(ctx, g.addr, r)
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
