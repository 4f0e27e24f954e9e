package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The dial backoff. The first two attempts after a working connection are immediate.
const (
	redialFirst = 50 * time.Millisecond
	redialMax   = time.Second
)

// peer is the state for one remote address, including the connection for calls, which is opened on
// demand.
type peer struct {
	n        *Network
	addr     string
	counters counters
	nodeID   atomic.Pointer[string]
	inbound  atomic.Int64 // connections that the peer has opened
	streams  atomic.Int64 // outgoing streams

	mu       sync.Mutex
	conn     *clientConn // may be nil
	dialing  *attempt    // may be nil
	failures int         // consecutive failed attempts
	retryAt  time.Time
	lastErr  error // error of the last attempt
}

// attempt is a dial in progress. Its other fields are set before done is closed.
type attempt struct {
	done chan struct{}
	conn *clientConn
	err  error
}

// connected returns the connection for calls, dialing if necessary. During the backoff it returns
// the last attempt's error at once.
func (p *peer) connected(ctx context.Context) (*clientConn, error) {
	l, a, err := p.connOrAttempt()
	if l != nil || err != nil {
		return l, err
	}
	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, unreachable(p.addr, ctx.Err())
	}
}

func (p *peer) connOrAttempt() (*clientConn, *attempt, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != nil {
		return p.conn, nil, nil
	}
	if p.dialing != nil {
		return nil, p.dialing, nil
	}
	if p.lastErr != nil && time.Now().Before(p.retryAt) {
		return nil, nil, p.lastErr
	}
	a := &attempt{done: make(chan struct{})}
	if !p.n.goRun(func() { p.try(a) }) {
		return nil, nil, ErrClosed
	}
	p.dialing = a
	return nil, a, nil
}

// try performs a dial attempt.
func (p *peer) try(a *attempt) {
	var s secured
	if s, a.err = p.open(p.n.ctx, purposeCalls, p.n.cfg.Limits.UnackedTimeout); a.err == nil {
		a.conn = newClientConn(p, s)
	}
	p.recordAttempt(a)
	if a.conn != nil && !p.n.goRun(a.conn.run) {
		a.conn.fail(errClosing)
		p.n.drop(s.raw)
	}
	close(a.done)
}

func (p *peer) recordAttempt(a *attempt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialing, p.lastErr = nil, a.err
	if a.err == nil {
		p.conn = a.conn
		p.n.log.Info().Str("peer", p.addr).Str("node", a.conn.s.ident.node).Msg("connected to peer")
		return
	}
	if p.failed(); IsSelf(a.err) {
		return
	}
	if p.failures == 1 || errors.As(a.err, new(ErrRefused)) && p.n.warned.allow("dial "+p.addr) {
		p.n.log.Warn().Err(a.err).Str("peer", p.addr).Msg("failed to connect to peer")
	}
}

// failed extends the backoff. It requires p.mu.
func (p *peer) failed() {
	p.failures++
	p.retryAt = time.Now().Add(redialPause(p.failures))
}

func redialPause(failures int) time.Duration {
	if failures < 2 {
		return 0
	}
	return min(redialMax, redialFirst<<min(failures-2, 10))
}

// lost makes the next call open a new connection. A connection that never carried a response counts
// as a failed attempt.
func (p *peer) lost(l *clientConn, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn != l {
		return // already recorded
	}
	p.conn = nil
	if !l.responded.Load() {
		p.failed()
		p.lastErr = unreachable(p.addr, err)
	}
}

// markHealthy clears the failure count after a connection has carried a response.
func (p *peer) markHealthy() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failures, p.retryAt, p.lastErr = 0, time.Time{}, nil
}

// open dials the peer and performs the handshake. The caller must drop the connection when it is
// done.
func (p *peer) open(ctx context.Context, purpose byte, unacked time.Duration) (s secured, err error) {
	p.counters.dials.Add(1)
	raw, err := p.dial(ctx)
	if err != nil {
		return s, unreachable(p.addr, err)
	}
	if !p.n.track(raw) {
		return s, ErrClosed
	}
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	if err = setTimeouts(raw, unacked); err == nil {
		s, err = p.n.secureDialed(ctx, raw, p.addr, purpose)
	}
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		p.n.drop(raw)
		return s, unreachable(p.addr, fmt.Errorf("handshake: %w", err))
	}
	p.nodeID.Store(&s.ident.node)
	s.conn = countedConn{s.conn, &p.counters}
	return s, nil
}

func (p *peer) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.n.cfg.Limits.DialTimeout)
	defer cancel()
	addr, _ := splitPinned(p.addr)
	return p.n.cfg.Dial(ctx, addr)
}

// call sends a request. It retries once on a new connection if the old one ended before the request
// was queued.
func (p *peer) call(ctx context.Context, request []byte) ([]byte, error) {
	for again := true; ; again = false {
		l, err := p.connected(ctx)
		if err != nil {
			return nil, err
		}
		response, sent, err := l.call(ctx, request)
		if sent || !again {
			return response, err
		}
		p.lost(l, err)
	}
}

// idle reports whether the peer has no connection, dial or stream.
func (p *peer) idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn == nil && p.dialing == nil && p.inbound.Load() == 0 && p.streams.Load() == 0
}

// count counts a call or stream, and its error unless the peer's handler returned it.
func (p *peer) count(kind *atomic.Uint64, err error) {
	kind.Add(1)
	if err != nil && !errors.As(err, new(RemoteError)) {
		p.counters.errors.Add(1)
	}
}

func (p *peer) stats() PeerStats {
	s := PeerStats{Addr: p.addr, Counters: p.counters.read()}
	if id := p.nodeID.Load(); id != nil {
		s.NodeID = *id
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Connected = p.conn != nil || p.inbound.Load() > 0
	return s
}

// resetBackoff allows the next dial attempt at once.
func (p *peer) resetBackoff() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retryAt = time.Time{}
	p.failures = min(p.failures, 1)
}
