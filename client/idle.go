package client

import (
	"context"
	"slices"
	"time"
)

const (
	// A Pool keeps idleMax idle connections to each address, and idleKept of them for longer than idleTimeout.
	// That is not the interval of default renewals, each of which hides one connection from trimIdle.
	idleMax     = 64
	idleKept    = 4
	idleTimeout = 4 * time.Second
	// idleTrusted is how long after its last reply a connection is used without a PING first.
	idleTrusted = 500 * time.Millisecond
	// pingOverdue is how long that PING may take before the pool tries a new connection to its only target.
	pingOverdue = time.Second

	// While dialsMax connections to an address are being opened, a request waits up to dialWait for one of them
	// to finish or for a connection to become free. A burst of requests thus shares connections.
	dialsMax = 4
	dialWait = 500 * time.Millisecond
)

// dialGate limits the connections that are being opened to one address.
type dialGate struct {
	dials chan struct{} // a semaphore
	freed chan *conn    // passes a free connection to a request that waits
}

func newDialGate() dialGate {
	return dialGate{dials: make(chan struct{}, dialsMax), freed: make(chan *conn)}
}

// probe is Client.probe for a Client of the pool.
func (p *Pool) probe(ctx context.Context, c *Client) error {
	if c.conn == nil {
		gate := p.gates[c.next]
		select {
		case gate.dials <- struct{}{}:
			defer func() { <-gate.dials }()
		case c.conn = <-gate.freed:
		case <-time.After(dialWait):
		case <-ctx.Done():
		}
	}
	if c.conn != nil && time.Since(c.conn.replied) >= idleTrusted && c.targets() == 1 {
		return p.probeIdle(ctx, c)
	}
	return c.probe(ctx)
}

// probeIdle is probe for an idle connection to the only target. It waits for a stalled server, but replaces the
// connection if the server replies on a new one.
func (p *Pool) probeIdle(ctx context.Context, c *Client) error {
	addr := c.next
	pinging, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(pingOverdue, func() {
		e := p.estimators[addr].ask()
		<-e.done
		if e.replied && sleep(pinging, estimateLead) {
			cancel(errSilent)
		}
	})
	defer timer.Stop()
	if err := c.probe(pinging); err == nil || context.Cause(pinging) != errSilent {
		return err
	}
	p.failOver(addr, addr) // The other idle connections are probably silent too.
	return c.probe(ctx)
}

// get returns a Client for the address with an index, or for the current address.
func (p *Pool) get(addr int) *Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	if addr == currentAddr {
		addr = p.next
	}
	if last := len(p.idle[addr]) - 1; last >= 0 {
		c := p.idle[addr][last]
		p.idle[addr] = p.idle[addr][:last]
		return c
	}
	c := newClient(p.o, p.resolvers)
	c.next = addr
	return c
}

// put takes a Client back.
func (p *Pool) put(c *Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	inUse := c.next == p.next || p.routes.nodes[c.next] != ""
	if c.conn == nil || !inUse || len(p.idle[c.next]) >= idleMax || p.open.Err() != nil {
		c.Close()
		return
	}
	select {
	case p.gates[c.next].freed <- c.conn:
		return
	default:
	}
	p.idle[c.next] = append(p.idle[c.next], c)
	p.planTrim(c.next)
}

// keptAt returns how many idle connections to an address outlast idleTimeout. That is none if no request would go there.
// The caller holds p.mu.
func (p *Pool) keptAt(addr int) int {
	if addr == p.next || p.routes.hasLeader(addr) {
		return idleKept
	}
	return 0
}

// planTrim makes trimIdle due if an address has too many idle connections. The caller holds p.mu.
func (p *Pool) planTrim(addr int) {
	if p.trimming == nil && len(p.idle[addr]) > p.keptAt(addr) {
		p.trimming = time.AfterFunc(idleTimeout, p.trimIdle)
	}
}

// trimIdle closes the connections beyond keptAt that have been idle for idleTimeout.
func (p *Pool) trimIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trimming = nil
	for addr, idle := range p.idle {
		old := 0
		for len(idle)-old > p.keptAt(addr) && time.Since(idle[old].conn.replied) >= idleTimeout {
			idle[old].Close()
			old++
		}
		p.idle[addr] = slices.Delete(idle, 0, old)
		p.planTrim(addr)
	}
}

// dropIdle closes the idle connections to the address with an index. The caller holds p.mu.
func (p *Pool) dropIdle(addr int) {
	for _, c := range p.idle[addr] {
		c.Close()
	}
	p.idle[addr] = nil
}
