package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/raftgroup"
)

const (
	// largePingBytes fills a jumbo frame.
	largePingBytes = 9 << 10
	// largePingTimeout is also the pause after a large ping that was answered.
	largePingTimeout = 5 * time.Second
	// largePingAttempts is how many consecutive large pings a link must lose.
	largePingAttempts = 2
)

var (
	errNoAnswer   = errors.New("no answer within " + probeInterval.String())
	errImpaired   = errors.New("the node answers pings")
	errDropsLarge = errors.New("large packets are lost; check the MTU")
)

// connector is an optional interface of a network that has several connections to each peer.
type connector interface {
	// Connect opens all connections for calls to a peer that are not open.
	Connect(ctx context.Context, addr string) error
	// Probe is like Call, on a connection that no call uses.
	Probe(ctx context.Context, addr string, request []byte) ([]byte, error)
}

// ping returns nil if a node answers through a relay, or directly if relay is "", and if that path carries calls
// of all kinds. The error matches errImpaired if the node answers but checkHop fails.
func (e *Endpoint) ping(ctx context.Context, relay, node string) error {
	addr, err := e.address(node)
	if err != nil {
		return err
	}
	response, err := e.callVia(ctx, relay, addr, pingRequest(node, 0))
	if errors.Is(err, context.DeadlineExceeded) {
		return errNoAnswer
	}
	if err != nil {
		return err
	}
	if _, err := responseBody(addr, response); err != nil {
		return err
	}
	if err := e.checkHop(ctx, cmp.Or(relay, node)); err != nil {
		return fmt.Errorf("%w, but %w", errImpaired, err)
	}
	return nil
}

// checkHop returns an error unless calls of all kinds can be sent directly to a node. A ping alone is small, and
// uses only one connection. A large ping can take longer than a round on a slow link, so checkHop starts it in
// the background and uses the previous result.
func (e *Endpoint) checkHop(ctx context.Context, node string) error {
	c, ok := e.net.(connector)
	if !ok {
		return nil
	}
	addr, err := e.address(node)
	if err != nil {
		return err
	}
	if err := c.Connect(ctx, addr); err != nil {
		return fmt.Errorf("another connection cannot be opened: %w", err)
	}
	l, m := e.link(node), e.monitor.Load()
	if m != nil && l.checkingSize.CompareAndSwap(false, true) {
		m.probers.Go(func() {
			defer l.checkingSize.Store(false)
			e.checkSize(m.probers.Context(), c, l, addr)
		})
	}
	if l.dropsLarge.Load() {
		return errDropsLarge
	}
	return nil
}

// checkSize records whether a link loses large pings while it carries small ones.
func (e *Endpoint) checkSize(ctx context.Context, c connector, l *link, addr string) {
	for range largePingAttempts {
		limited, cancel := context.WithTimeout(ctx, largePingTimeout)
		_, err := c.Probe(limited, addr, pingRequest(l.node, largePingBytes))
		cancel()
		if err == nil {
			l.dropsLarge.Store(false)
			clock.Pause(ctx, largePingTimeout)
			return
		}
		if errors.Is(err, raftgroup.ErrUnreachable) { // The ping was not sent.
			return
		}
		limited, cancel = context.WithTimeout(ctx, probeInterval)
		_, err = e.net.Call(limited, addr, pingRequest(l.node, 0))
		cancel()
		if err != nil {
			return
		}
	}
	l.dropsLarge.Store(true)
	e.suspect(l)
}

func pingRequest(node string, paddingBytes int) []byte {
	return appendRecipient(append([]byte{byte(Ping)}, make([]byte, paddingBytes)...), node)
}

// handlePing returns the padding, so that a large ping tests both directions.
//
// Late copy: a ping changes nothing.
func handlePing(_ context.Context, padding []byte) ([]byte, error) {
	return append([]byte{statusOK}, padding...), nil
}
