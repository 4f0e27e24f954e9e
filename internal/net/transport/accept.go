package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/backoff"
)

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
	// wrongPasswordPause is how long a refused connection still counts as unauthenticated, which limits the rate of guesses.
	wrongPasswordPause = time.Second
)

// accept accepts connections until the listener is closed. It backs off after temporary errors,
// such as running out of file descriptors.
func (n *Network) accept() {
	pauses := backoff.New(acceptPauseMin, acceptPauseMax)
	for {
		raw, err := n.cfg.Listener.Accept()
		if err == nil {
			pauses.Reset()
			n.admit(raw)
			continue
		}
		if n.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		if n.warned.allow("accept") {
			n.log.Error().Err(err).Msg("failed to accept a peer connection; retrying")
		}
		if !pauses.Pause(n.ctx) {
			return
		}
	}
}

// admit starts serving a connection, unless a connection limit is reached.
func (n *Network) admit(raw net.Conn) {
	host := hostOf(raw)
	if !n.enter(raw, host) {
		n.refuse(host, errors.New("too many peer connections"))
		_ = raw.Close()
		return
	}
	if !n.tasks.Go(func() { n.serve(raw, host) }) {
		_ = raw.Close()
	}
}

// enter registers an unauthenticated connection. It returns false if a limit is reached or the
// network is closed.
func (n *Network) enter(raw net.Conn, host string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.cfg.Limits
	perHost := max(1, l.UnauthenticatedMax/4)
	if n.closed || n.accepted >= l.ConnectionsMax || n.unauthenticated >= l.UnauthenticatedMax || n.byHost[host] >= perHost {
		return false
	}
	n.conns[raw] = identity{}
	n.accepted++
	n.unauthenticated++
	n.byHost[host]++
	return true
}

// endHandshake removes a connection from the unauthenticated counts. dialer is zero after a failure.
func (n *Network) endHandshake(raw net.Conn, host string, dialer identity) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[raw] = dialer
	n.unauthenticated--
	n.byHost[host]--
	if n.byHost[host] == 0 {
		delete(n.byHost, host)
	}
}

// serve serves an incoming connection until it ends.
func (n *Network) serve(raw net.Conn, host string) {
	defer func() {
		n.drop(raw)
		n.mu.Lock()
		n.accepted--
		n.mu.Unlock()
	}()
	s, err := n.acceptHandshake(raw)
	n.endHandshake(raw, host, s.ident)
	if err != nil {
		n.refuse(host, err)
		return
	}
	if p := n.caller(s.ident); p != nil {
		defer p.checkDown()
		defer p.inbound.Add(-1)
	}
	if s.purpose == purposeStream {
		n.serveStream(s)
		return
	}
	newServerConn(n, s).run()
}

// acceptHandshake sets the socket timeouts and performs the listener's side of the handshake.
func (n *Network) acceptHandshake(raw net.Conn) (secured, error) {
	if err := setTimeouts(raw, n.cfg.Limits.UnackedTimeout); err != nil {
		return secured{}, err
	}
	return n.secure(n.ctx, raw, tls.Server, func(s *secured) error {
		err := n.handshaker().acceptHandshake(s)
		if errors.Is(err, errWrongPassword) {
			clock.Pause(n.ctx, wrongPasswordPause)
		}
		if err == nil && s.purpose == purposeStream {
			err = setTimeouts(raw, n.cfg.Limits.StreamStallTimeout)
		}
		return err
	})
}

// caller returns the peer that opened a connection. That peer is evidently up, so its dial backoff
// is reset.
func (n *Network) caller(ident identity) *peer {
	p, err := n.peer(ident.addr)
	if err != nil {
		return nil
	}
	p.inbound.Add(1)
	for i := range p.lanes {
		p.lanes[i].resetBackoff()
	}
	return p
}

// refuse counts a rejected connection and logs it at most once per minute and host. Broken connections have a limit of
// their own, so that they do not hide a reason on which the operator must act.
func (n *Network) refuse(host string, err error) {
	if n.ctx.Err() != nil || errors.Is(err, errOwnConnection) || errors.Is(err, errStarting) {
		return
	}
	n.refused.Add(1)
	kind := "refuse "
	if _, failed := errors.AsType[*net.OpError](err); failed || errors.Is(err, io.EOF) {
		kind = "broken "
	}
	if n.warned.allow(kind + host) {
		n.log.Warn().Err(err).Str("from", host).Msg("rejected a connection to the peer port")
	}
}

func hostOf(c net.Conn) string {
	addr := c.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}
