package transport

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/raftgroup"
)

// The lanes of a peer. Each is a connection, so a call waits only behind those of its own lane. The
// listener does not tell them apart.
const (
	laneControl = iota // calls that prove liveness; see Config.IsControl
	laneData           // other calls
	laneBulk           // other calls with a large request
	laneProbe          // see Network.Probe
	lanes
)

var laneNames = [lanes]string{"control", "data", "bulk", "probe"}

// The dial backoff. The first two attempts after a working connection are immediate.
const (
	redialFirst = 50 * time.Millisecond
	redialMax   = time.Second
)

// lane is one connection for calls to a peer. It is opened on demand.
type lane struct {
	p    *peer
	kind int

	mu       sync.Mutex
	conn     *clientConn // may be nil
	dialing  *attempt    // may be nil
	failures int         // consecutive failed attempts
	retryAt  time.Time
	lastErr  error // error of the last attempt
}

// laneFor returns the lane that carries a request.
func (p *peer) laneFor(request []byte) *lane {
	switch {
	case len(request) > 0 && p.n.cfg.IsControl(request[0]):
		return &p.lanes[laneControl]
	case len(request) > raftgroup.LargeBytes:
		return &p.lanes[laneBulk]
	}
	return &p.lanes[laneData]
}

// Connect opens the lanes that Call uses for a peer. A firewall that admits no new connections can
// leave one lane working while the others cannot be opened.
func (n *Network) Connect(ctx context.Context, addr string) error {
	p, err := n.peer(addr)
	if err != nil {
		return err
	}
	errs := taskgroup.Map([]int{laneControl, laneData, laneBulk}, func(kind int) error {
		_, err := p.lanes[kind].connected(ctx)
		return err
	})
	return cmp.Or(errs...)
}

// Probe is like Call for a request that the link may drop. It has a lane of its own, because a packet that
// never arrives blocks its connection.
func (n *Network) Probe(ctx context.Context, addr string, request []byte) ([]byte, error) {
	p, err := n.peer(addr)
	if err != nil {
		return nil, err
	}
	p.lanes[laneProbe].resetBackoff() // A lost probe must not keep the next one from being sent.
	return p.lanes[laneProbe].call(ctx, request)
}

// Redial dials a peer without a backoff if the last attempt has found no process at its address. It does not block.
func (n *Network) Redial(addr string) {
	p, err := n.peer(addr)
	if err != nil {
		return
	}
	l := &p.lanes[laneControl]
	l.mu.Lock()
	down := refusesConnections(l.lastErr)
	l.mu.Unlock()
	if down {
		l.resetBackoff()
		_, _, _ = l.connOrAttempt() // The lane keeps the result.
	}
}

// limits returns the limits of the lane's connection. The bulk lane may stall as long as a stream,
// because the loss of the control connection also closes it.
func (l *lane) limits() Limits {
	limits := l.p.n.cfg.Limits
	if l.kind == laneBulk {
		limits.WriteTimeout, limits.UnackedTimeout = limits.StreamStallTimeout, limits.StreamStallTimeout
	}
	return limits
}

// attempt is a dial in progress. Its other fields are set before done is closed.
type attempt struct {
	done chan struct{}
	conn *clientConn
	err  error
}

// connected returns the lane's connection, dialing if necessary. During the backoff it returns
// the last attempt's error at once.
func (l *lane) connected(ctx context.Context) (*clientConn, error) {
	c, a, err := l.connOrAttempt()
	if c != nil || err != nil {
		return c, err
	}
	ctx, cancel := raftgroup.UntilSendDeadline(ctx)
	defer cancel()
	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, unreachable(l.p.addr, ctx.Err())
	}
}

func (l *lane) connOrAttempt() (*clientConn, *attempt, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		return l.conn, nil, nil
	}
	if l.dialing != nil {
		return nil, l.dialing, nil
	}
	if l.lastErr != nil && time.Now().Before(l.retryAt) {
		return nil, nil, l.lastErr
	}
	a := &attempt{done: make(chan struct{})}
	if !l.p.n.tasks.Go(func() { l.try(a) }) {
		return nil, nil, ErrClosed
	}
	l.dialing = a
	return nil, a, nil
}

// try performs a dial attempt.
func (l *lane) try(a *attempt) {
	var s secured
	s, a.err = l.p.open(l.p.n.ctx, purposeCalls, l.limits().UnackedTimeout)
	if a.err == nil {
		a.conn = newClientConn(l, s)
	}
	l.recordAttempt(a)
	if a.conn != nil && !l.p.n.tasks.Go(a.conn.run) {
		a.conn.fail(errClosing)
		l.p.n.drop(s.raw)
	}
	close(a.done)
}

func (l *lane) recordAttempt(a *attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialing, l.lastErr = nil, a.err
	if a.err == nil {
		l.conn = a.conn
		l.p.n.log.Info().Str("peer", l.p.addr).Str("lane", laneNames[l.kind]).Str("node", a.conn.s.ident.node).Msg("connected to peer")
		return
	}
	l.failed()
	if IsSelf(a.err) {
		return
	}
	if l.failures == 1 || errors.As(a.err, new(ErrRefused)) && l.p.n.warned.allow("dial "+l.p.addr) {
		l.p.n.log.Warn().Err(a.err).Str("peer", l.p.addr).Str("lane", laneNames[l.kind]).Msg("failed to connect to peer")
	}
}

// failed extends the backoff. It requires l.mu.
func (l *lane) failed() {
	l.failures++
	l.retryAt = time.Now().Add(redialPause(l.failures))
}

func redialPause(failures int) time.Duration {
	if failures < 2 {
		return 0
	}
	return min(redialMax, redialFirst<<min(failures-2, 10))
}

// lost makes the next call open a new connection. A connection that never carried a response counts
// as a failed attempt.
func (l *lane) lost(c *clientConn, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != c {
		return // already recorded
	}
	l.conn = nil
	if !c.responded.Load() {
		l.failed()
		l.lastErr = unreachable(l.p.addr, err)
	}
}

// markHealthy clears the failure count after a connection has carried a response.
func (l *lane) markHealthy() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures, l.retryAt, l.lastErr = 0, time.Time{}, nil
}

// call sends a request. It retries once on a new connection if the old one ended before the request
// was queued.
func (l *lane) call(ctx context.Context, request []byte) ([]byte, error) {
	for again := true; ; again = false {
		c, err := l.connected(ctx)
		if err != nil {
			return nil, err
		}
		response, sent, err := c.call(ctx, request)
		if sent || !again {
			return response, err
		}
		l.lost(c, err)
	}
}

// resetBackoff allows the next dial attempt at once.
func (l *lane) resetBackoff() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retryAt = time.Time{}
	l.failures = min(l.failures, 1)
}

// active reports whether the lane has a connection or is dialing.
func (l *lane) active() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn != nil || l.dialing != nil
}

// disconnect closes the lane's connection, if it has one.
func (l *lane) disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		_ = l.conn.s.raw.Close() // Its reader fails the calls in flight.
	}
}
