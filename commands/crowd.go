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

// Crowd is the blocked TLS clients that a stopping node disconnects ahead of the others. A blocked client reconnects at
// once. If thousands do that together, their handshakes time out and are repeated, and their renewals get no connection.
type Crowd []*Session

// Crowd returns the blocked TLS clients beyond handshakesAtOnce, the oldest first.
func (h *Handler) Crowd() Crowd {
	blocked := slices.DeleteFunc(h.clients.all(), func(s *Session) bool { return !s.Conn.TLS || !s.block.active() })
	return blocked[:max(0, len(blocked)-handshakesAtOnce)]
}

// Disconnect ends the waits as a shutdown does, but one after the other, within a time limit.
func (c Crowd) Disconnect(ctx context.Context, limit time.Duration) {
	next := time.Now()
	for _, s := range c {
		s.block.disconnect(errStopping)
		next = next.Add(min(disconnectInterval, limit/time.Duration(len(c))))
		if !clock.Pause(ctx, time.Until(next)) {
			return
		}
	}
}
