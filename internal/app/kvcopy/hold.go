package kvcopy

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/app/remote"
	"kahuna/internal/base/clock"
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
func holdHistory(ctx context.Context, s remote.Server, at op.Timestamp) {
	c := remote.New(s)
	defer c.Close()
	// Only the reply to HOLD has the ID that releases the hold, so a running request outlasts ctx.
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() {
		clock.Pause(extended, releaseTimeout)
		cancel()
	})
	id, ttl := "", fmt.Sprint(holdTTL.Milliseconds())
	for pause := holdDelay; clock.Pause(ctx, pause); pause = holdTTL / 4 {
		if id != "" {
			if renewed, err := c.Do(ctx, "SNAPSHOT", "RENEW", id, ttl); err != nil || renewed.Int == 1 {
				continue
			}
		}
		hold, err := c.Do(extended, "SNAPSHOT", "HOLD", "ASOF", decimal(at), ttl)
		if remote.HasPrefix(err, "NOPERM") {
			return
		}
		if len(hold.Parts) > 0 {
			id = fmt.Sprint(hold.Parts[0].Int)
		}
	}
	if id != "" {
		cleanUp(ctx, c, "SNAPSHOT", "RELEASE", id)
	}
}

// cleanUp sends a command even if ctx has ended, and ignores its result.
func cleanUp(ctx context.Context, c *remote.Conn, command ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	c.Do(ctx, command...)
}
