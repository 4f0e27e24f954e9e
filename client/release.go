package client

import (
	"context"
	"errors"
	"time"
)

// Upper and lower bound of the time spent on a release. In between, the remaining lease applies.
const (
	releaseTimeout = 2 * time.Second
	releaseLeast   = 200 * time.Millisecond
)

func releaseLimit(ends time.Time) time.Duration {
	return min(releaseTimeout, max(time.Until(ends), releaseLeast))
}

// tryFunc is Pool.try or Pool.tryReserved.
type tryFunc func(context.Context, Policy, func(context.Context, *Client) error) error

// release retries an idempotent request for a short time, even if ctx has ended.
func release(ctx context.Context, try tryFunc, timeout time.Duration, do func(context.Context, *Client) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	return try(ctx, Policy{Attempt: timeout / 2, Repeatable: true}, do)
}

// release releases all locks, including those that only may be held. After an error they expire
// with their leases.
func (h *holder) release(ctx context.Context) error {
	if !h.asked {
		return nil
	}
	try, timeout := h.pool.try, releaseTimeout
	if len(h.tokens) > 0 {
		try, timeout = h.pool.tryReserved, releaseLimit(h.ends)
	}
	clear(h.tokens)
	var commands [][]string
	for _, name := range h.lock.Names {
		commands = append(commands, []string{"UNLOCK", name, h.lock.Owner})
	}
	return release(ctx, try, timeout, func(ctx context.Context, c *Client) error {
		replies, err := c.Pipeline(ctx, commands...)
		for i := range replies {
			err = errors.Join(err, replies[i].Err())
		}
		if err != nil {
			h.freed = time.Now().Add(callTimeout)
		}
		return err
	})
}

// finish is the last release. If it fails, or an unanswered LOCK may be applied after it, it is
// repeated in the background. That is safe only for an owner that is never used again.
func (h *holder) finish(ctx context.Context) error {
	err := h.release(ctx)
	if h.unique && (h.unanswered || Unchanged(err) || Uncertain(err)) {
		go h.releaseLate()
	}
	return err
}

// releaseLate repeats the release until one succeeds after the server's request timeout. It gives
// up when the locks have expired anyway.
func (h *holder) releaseLate() {
	ctx := h.scope()
	if h.lock.Lease == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout+h.lock.TTL)
		defer cancel()
	}
	timedOut := time.Now().Add(callTimeout)
	for pause := releaseLeast; sleep(ctx, pause); pause = min(2*pause, callTimeout) {
		if last := time.Until(timedOut) <= 0; h.release(ctx) == nil && last {
			return
		}
	}
}
