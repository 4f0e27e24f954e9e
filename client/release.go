package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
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
type tryFunc func(context.Context, string, Policy, func(context.Context, *Client) error) error

// release retries an idempotent request for a short time, even if ctx has ended or the pool is closed.
func release(ctx context.Context, try tryFunc, name string, timeout time.Duration, do func(context.Context, *Client) error) error {
	ctx, cancel := context.WithTimeout(despiteClose(ctx), timeout)
	defer cancel()
	return try(ctx, name, Policy{Attempt: timeout / 2, Repeatable: true}, do)
}

// release releases the locks that were granted. After an error they expire with their leases.
func (h *claim) release(ctx context.Context) error { return h.unlock(ctx, false) }

// unlock is release. With all, it also releases the locks that an unanswered LOCK may have acquired.
func (h *claim) unlock(ctx context.Context, all bool) error {
	if len(h.tokens) == 0 && !all || errors.Is(context.Cause(h.scope()), errAdopted) { // The lease's new holder has its locks.
		return nil
	}
	try, timeout := h.pool.try, releaseTimeout
	if len(h.tokens) > 0 {
		try, timeout = h.pool.tryReserved, releaseLimit(h.ends)
	}
	err := release(ctx, try, h.lock.Names[0], timeout, func(ctx context.Context, c *Client) error {
		grants, err := h.toRelease(ctx, c, all)
		if err != nil || len(grants) == 0 {
			return err
		}
		if h.lock.Lease.knowsHolder() {
			err = h.unlockAsHolder(ctx, c, grants)
		} else {
			err = h.unlockGrants(ctx, c, grants)
		}
		if err != nil {
			h.freed = time.Now().Add(callTimeout)
		}
		return err
	})
	if err == nil {
		clear(h.tokens)
	}
	return err
}

func (h *claim) unlockCommand(g grant, withToken bool) []string {
	return g.appendToken([]string{"UNLOCK", g.name, h.lock.Owner}, withToken)
}

func (h *claim) unlockGrants(ctx context.Context, c *Client, grants []grant) error {
	replies, err := c.forGrants(ctx, grants, h.unlockCommand)
	for i := range replies {
		err = errors.Join(err, replies[i].Err())
	}
	return err
}

// unlocksMax is the most releases in one pipeline of unlockAsHolder. Each lock outside the lease's partition takes a
// transaction, so one attempt may not have time for all.
const unlocksMax = 32

// unlockAsHolder is unlockGrants for holds on a lease. It leaves them alone once another process has adopted the lease.
// It forgets the tokens of the released holds, so that the next attempt continues with the others.
func (h *claim) unlockAsHolder(ctx context.Context, c *Client, grants []grant) error {
	lease := h.lock.Lease
	for part := range slices.Chunk(grants, unlocksMax) {
		commands := make([][]string, len(part))
		for i, g := range part {
			commands[i] = append(h.unlockCommand(g, true), "LEASE", decimal(lease.id), "HOLDER", decimal(lease.holder))
		}
		replies, err := c.Pipeline(ctx, commands...)
		if err = cmp.Or(err, firstError(replies)); unsupported(err) {
			if err = lease.confirmHolder(ctx, c); err == nil {
				err = h.unlockGrants(ctx, c, part)
			}
		}
		if errors.Is(err, ErrLost) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, g := range part {
			delete(h.tokens, g.name)
		}
	}
	return nil
}

// toRelease returns the holds for unlock. One without a token stands for any hold of the owner, which
// is safe only for an owner that is never used again. For another owner the token is looked up.
func (h *claim) toRelease(ctx context.Context, c *Client, all bool) (grants []grant, err error) {
	for _, g := range h.grants(h.lock.Names) {
		if g.token == 0 && all && !h.unique {
			switch err := h.lookUp(ctx, c, []string{g.name}); {
			case Unchanged(err) || Uncertain(err):
				return nil, err
			case err == nil: // After a refusal, the hold is left to expire.
				g.token = h.replaces[g.name]
			}
		}
		if g.token != 0 || all && h.unique {
			grants = append(grants, g)
		}
	}
	return grants, nil
}

// finish is the last release. If it fails, or an unanswered LOCK may be applied after it, it is
// repeated in the background. That is safe only for an owner that is never used again.
func (h *claim) finish(ctx context.Context) error {
	err := h.unlock(ctx, h.unanswered)
	if h.unique && (h.unanswered || Unchanged(err) || Uncertain(err)) {
		go h.releaseLate()
	}
	return err
}

// releaseLate repeats the release until one succeeds after the server's request timeout. It gives
// up when the locks have expired anyway.
func (h *claim) releaseLate() {
	ctx := h.scope()
	if h.lock.Lease == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout+h.lock.TTL)
		defer cancel()
	}
	if h.unanswered {
		clear(h.tokens) // A late LOCK gets another token.
	}
	timedOut := time.Now().Add(callTimeout)
	for pause := releaseLeast; sleep(ctx, pause); pause = min(2*pause, callTimeout) {
		if last := time.Until(timedOut) <= 0; h.unlock(ctx, h.unanswered) == nil && last {
			return
		}
	}
}
