package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"kahuna/internal/base/clock/backoff"
)

// Bounds of the exponential backoff between retries. Jitter keeps the clients of a failed server
// from reconnecting all at once.
const (
	pauseFirst = 20 * time.Millisecond
	pauseMax   = time.Second
)

// Policy controls which errors Try retries, and for how long.
type Policy struct {
	// Attempt is the timeout of one attempt. If it is 0, only the context bounds an attempt.
	Attempt time.Duration
	// Unreachable ends Try when no server has accepted a connection for this long. If it is 0, only
	// the context does.
	Unreachable time.Duration
	// Repeatable also retries requests that may have taken effect.
	Repeatable bool
	// Harmless declares that the request's effect does not matter. If the last attempt has an
	// unknown outcome, Try then returns the previous server error, which is more informative.
	Harmless bool
}

// Try calls do until it succeeds, fails with an error that p does not retry, or ctx ends. It
// returns the last error of do. Each retry starts at the next server.
func (c *Client) Try(ctx context.Context, p Policy, do func(context.Context) error) (err error) {
	var lastReply error // the last error reply
	defer func() {
		if p.Harmless && lastReply != nil && Uncertain(err) {
			err = lastReply
		}
	}()
	reached := time.Now()
	for pauses := backoff.New(pauseFirst, pauseMax); ; {
		began := time.Now()
		err = once(ctx, p.Attempt, do)
		if server := (*ServerError)(nil); errors.As(err, &server) {
			lastReply = err
		}
		if !Unchanged(err) && !(p.Repeatable && Uncertain(err)) || ctx.Err() != nil {
			return err
		}
		if end, bounded := ctx.Deadline(); bounded && !p.Repeatable && time.Until(end) <= time.Since(began) {
			return err
		}
		if unreachable := (*UnreachableError)(nil); !errors.As(err, &unreachable) {
			reached = time.Now()
		} else if p.Unreachable > 0 && time.Since(reached) >= p.Unreachable {
			return err
		}
		if c.conn != nil {
			c.leave()
		}
		if !sleep(ctx, jittered(pauses.Next())) {
			return err
		}
	}
}

func jittered(pause time.Duration) time.Duration { return pause/2 + rand.N(pause/2) }

func once(ctx context.Context, limit time.Duration, do func(context.Context) error) error {
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return do(ctx)
}
