package lockrun

import (
	"context"
	"errors"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
)

// freshen renews the leases unless most of their time remains. After a wait, the time of the grant
// is unknown.
func (h *holder) freshen(ctx context.Context) error {
	if time.Until(h.ends) > h.lock.TTL*5/6 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	held := h.grants(h.lock.Names)
	return h.renewer.Try(ctx, first, func(ctx context.Context) (err error) {
		h.ends, err = h.renew(ctx, held, h.ends)
		return err
	})
}

// renew extends the leases and returns their new expiry, or old after an error. It returns errTaken
// if a lock is no longer held.
func (h *holder) renew(ctx context.Context, held []grant, old time.Time) (ends time.Time, err error) {
	var commands [][]string
	for _, g := range held {
		commands = append(commands, []string{"LOCKEXTEND", g.name, h.lock.Owner, millis(h.lock.TTL)})
	}
	sent := time.Now()
	replies, err := h.renewer.Pipeline(ctx, commands...)
	if err != nil {
		return old, err
	}
	for i, r := range replies {
		if r.Err() != nil {
			return old, r.Err()
		}
		if r.Nil() || r.Int != held[i].token { // a new token means that the lock was lost in between
			return old, errTaken
		}
	}
	return sent.Add(h.lock.TTL), nil
}

// keepAlive renews leases that last until at least ends, and calls renewed with each new expiry. It
// returns when ctx ends, or with errTaken when a lock is lost. It retries all other errors, even
// after the expiry, because only the server knows whether the lock has passed to another owner.
func (h *holder) keepAlive(ctx context.Context, held []grant, ends time.Time, renewed func(ends time.Time)) error {
	ttl := h.lock.TTL
	attempt := min(ttl/6, callTimeout)
	policy := client.Policy{Attempt: attempt, Repeatable: true}
	for {
		if !clock.Pause(ctx, time.Until(ends)-ttl*2/3) {
			return context.Cause(ctx)
		}
		err := h.renewer.Try(ctx, policy, func(ctx context.Context) (err error) {
			ends, err = h.renew(ctx, held, ends)
			return err
		})
		switch {
		case err == nil:
			renewed(ends)
		case errors.Is(err, errTaken):
			return err
		case !clock.Pause(ctx, attempt):
			return context.Cause(ctx)
		}
	}
}
