package kvcopy

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/op"
)

const (
	// holdDelay spares short exports the writes of a snapshot hold.
	holdDelay = time.Second
	// holdTTL is how long the hold of a killed export keeps history.
	holdTTL = time.Minute
	// releaseTimeout limits the cleanup after an export or import. What it misses expires.
	releaseTimeout = 2 * time.Second
)

// holdHistory keeps the history from a timestamp on until ctx ends. It ignores errors, such as a missing
// permission, because a read of collected history fails by itself.
func holdHistory(ctx context.Context, s Server, at op.Timestamp) {
	c := newConn(s)
	defer c.close()
	id, ttl := "", fmt.Sprint(holdTTL.Milliseconds())
	for pause := holdDelay; sleep(ctx, pause); pause = holdTTL / 4 {
		if id != "" {
			if renewed, err := c.do(ctx, "SNAPSHOT", "RENEW", id, ttl); err != nil || renewed.Int == 1 {
				continue
			}
		}
		hold, err := c.do(ctx, "SNAPSHOT", "HOLD", "ASOF", decimal(at), ttl)
		if hasPrefix(err, "NOPERM") {
			return
		}
		if len(hold.Parts) > 0 {
			id = fmt.Sprint(hold.Parts[0].Int)
		}
	}
	if id != "" {
		c.cleanUp(ctx, "SNAPSHOT", "RELEASE", id)
	}
}

// cleanUp sends a command even if ctx has ended, and ignores its result.
func (c *conn) cleanUp(ctx context.Context, command ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	c.do(ctx, command...)
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
