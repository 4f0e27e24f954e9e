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
)

var errStopping = errors.New("the node is stopping")

// Crowd is the waiting TLS clients that a stopping node disconnects ahead of the others. Such a client reconnects at
// once. If thousands do that together, their handshakes time out and are repeated, and their renewals get no connection.
//
// It has only the connections of shared watches. Any other one could return to this node, lose its place in a queue, or
// report one more error.
type Crowd []*Session

// Crowd returns those clients beyond handshakesAtOnce, the oldest first.
func (h *Handler) Crowd() Crowd {
	waiting := slices.DeleteFunc(h.clients.all(), func(s *Session) bool { return !s.Conn.TLS || movableWait(s) == nil })
	return waiting[:max(0, len(waiting)-handshakesAtOnce)]
}

// movableWait returns the blocked command of a session if its client can continue it at another node, and otherwise nil.
func movableWait(s *Session) *blockedCommand {
	if b := s.block.blocked.Load(); b != nil && b.resumable && !b.bindsLeases {
		return b
	}
	return nil
}

// Disconnect ends the waits as a shutdown does, but one after the other, within a time limit. It stops once hasPeer
// reports that no other node is left for the clients.
func (c Crowd) Disconnect(ctx context.Context, limit time.Duration, hasPeer func() bool) {
	next := time.Now()
	for _, s := range c {
		if !clock.Pause(ctx, time.Until(next)) || !hasPeer() {
			return
		}
		if b := movableWait(s); b != nil {
			b.ctx.cancel(errStopping)
		}
		next = next.Add(min(disconnectInterval, limit/time.Duration(len(c))))
	}
}
