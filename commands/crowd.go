package commands

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/clock"
)

const (
	// handshakesAtOnce is how many TLS clients the other nodes can accept together, within a client's timeout.
	handshakesAtOnce = 500
	// disconnectInterval exceeds the CPU time of a handshake on a slow core.
	disconnectInterval = 3 * time.Millisecond
	// slicePollInterval is how often Disconnect checks whether the last slices have ended.
	slicePollInterval = 50 * time.Millisecond
)

var errStopping = errors.New("the node is stopping")

// Crowd is the waiting TLS clients that a stopping node disconnects ahead of the others. Such a client reconnects at
// once. If thousands do that together, their handshakes time out and are repeated, and their renewals get no connection.
//
// It has only clients that wait in slices. Any other one could return to this node, lose its place in a queue, or
// report one more error.
type Crowd []*Session

// Crowd returns those clients, the oldest first, if they exceed handshakesAtOnce.
func (h *Handler) Crowd() Crowd {
	waiting := slices.DeleteFunc(h.clients.all(), func(s *Session) bool { return !s.Conn.TLS || movableWait(s) == nil })
	if len(waiting) <= handshakesAtOnce {
		return nil
	}
	return waiting
}

// movableWait returns the blocked command of a session if its client can continue it at another node, and otherwise nil.
func movableWait(s *Session) *blockedCommand {
	if b := s.block.blocked.Load(); b != nil && b.slice && !b.bindsLeases {
		return b
	}
	return nil
}

// Disconnect closes the connections one after the other, within a time limit. It stops once hasPeer reports that no
// other node is left for the clients.
//
// A lock's slice runs to its end, because only then does the leader keep the waiter's place while it reconnects.
func (c Crowd) Disconnect(ctx context.Context, limit time.Duration, hasPeer func() bool) {
	next := time.Now()
	deadline := next.Add(limit)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	pause := func(d time.Duration) bool { return clock.Pause(ctx, d) && hasPeer() }
	for _, s := range c {
		if !pause(time.Until(next)) {
			return
		}
		s.block.lastSlice.Store(true)
		if b := movableWait(s); b != nil && !b.grants {
			b.ctx.cancel(errStopping)
		}
		next = next.Add(min(disconnectInterval, limit/time.Duration(len(c))))
	}
	endsInTime := func(s *Session) bool {
		b := movableWait(s)
		return b != nil && b.grants && b.ctx.deadline.Before(deadline)
	}
	for slices.ContainsFunc(c, endsInTime) && pause(slicePollInterval) {
	}
}
