package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// TTLDefault is the length of a lease if none is given.
	TTLDefault = 15 * time.Second
	// TTLMin is the shortest lease that leaves time to renew it.
	TTLMin = 500 * time.Millisecond
)

// Margin returns how long before the expiry of a lease of length ttl its context is cancelled.
func Margin(ttl time.Duration) time.Duration { return min(ttl/10, time.Second) }

// checkTTL applies the default, and rounds down to the server's unit.
func checkTTL(ttl time.Duration) (time.Duration, error) {
	if ttl == 0 {
		return TTLDefault, nil
	}
	if ttl < TTLMin {
		return 0, fmt.Errorf("the TTL %v is too short to renew; use at least %v", ttl, TTLMin)
	}
	return ttl.Truncate(time.Millisecond), nil
}

// renewal renews locks or a lease.
type renewal struct {
	pool *Pool
	name string // selects the server; see Pool.try
	ttl  time.Duration
	// send makes one attempt. Its error is ErrLost if there is nothing left to renew.
	send func(context.Context, *Client) error
}

// renew returns the new expiry, counted from before the successful request.
func (r renewal) renew(ctx context.Context, policy Policy) (ends time.Time, err error) {
	err = r.pool.tryReserved(ctx, r.name, policy, func(ctx context.Context, c *Client) error {
		ends = time.Now().Add(r.ttl)
		return r.send(ctx, c)
	})
	return ends, err
}

// freshen renews unless most of the lease remains. After a wait, the time of the grant is unknown.
func (r renewal) freshen(ctx context.Context, ends time.Time) (time.Time, error) {
	if time.Until(ends) > r.ttl*5/6 {
		return ends, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	fresh, err := r.renew(ctx, first)
	if err != nil {
		return ends, err
	}
	return fresh, nil
}

// keepAlive renews a lease that lasts until at least ends, and calls renewed with each new expiry.
// It returns when ctx ends, or with ErrLost. It retries all other errors, even after the expiry,
// because only the server knows whether the lease has ended.
func (r renewal) keepAlive(ctx context.Context, ends time.Time, renewed func(ends time.Time)) error {
	attempt := min(r.ttl/6, callTimeout)
	for sleep(ctx, time.Until(ends)-r.ttl*2/3) {
		fresh, err := r.renew(ctx, Policy{Attempt: attempt, Repeatable: true})
		switch {
		case err == nil:
			ends = fresh
			renewed(ends)
		case errors.Is(err, ErrLost):
			return err
		default:
			sleep(ctx, attempt)
		}
	}
	return context.Cause(ctx)
}

// keeper runs a renewal in the background and maintains the context of a Hold or Lease.
type keeper struct {
	parent  context.Context
	ctx     context.Context
	cancel  context.CancelCauseFunc
	halt    context.CancelFunc // stops the renewal
	halted  chan struct{}
	renewed chan time.Time
	margin  time.Duration
	overdue error // the cause of ctx if no renewal succeeds in time

	mu      sync.Mutex
	ends    time.Time
	timer   *time.Timer
	persist bool
}

// keep starts r. The renewal and the context end with parent.
func keep(parent context.Context, r renewal, ends time.Time, overdue error) *keeper {
	k := &keeper{parent: parent, halted: make(chan struct{}), renewed: make(chan time.Time, 1), margin: Margin(r.ttl), overdue: overdue, ends: ends}
	k.ctx, k.cancel = context.WithCancelCause(parent)
	renewing, halt := context.WithCancel(parent)
	k.halt = halt
	k.timer = time.AfterFunc(time.Until(ends)-k.margin, k.check)
	go func() {
		defer close(k.halted)
		defer halt()
		defer k.timer.Stop()
		if err := r.keepAlive(renewing, ends, k.extend); errors.Is(err, ErrLost) {
			k.cancel(err)
		}
	}()
	return k
}

// check cancels the context if the lease is about to expire.
func (k *keeper) check() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Until(k.ends) > k.margin {
		return
	}
	k.cancel(k.overdue)
	if !k.persist {
		k.halt()
	}
}

func (k *keeper) extend(ends time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ends = ends
	k.timer.Reset(time.Until(ends) - k.margin)
	select {
	case <-k.renewed:
	default:
	}
	k.renewed <- ends
}

// stop cancels the context and waits until the renewal has stopped.
func (k *keeper) stop() {
	k.cancel(ErrReleased)
	k.halt()
	<-k.halted
}

// Context returns a context that is cancelled before the lease could expire, when a renewal finds
// that it has ended, and at its release. context.Cause then matches ErrLost, ErrReleased or
// ErrClosed. It does not depend on the context of the call that acquired the lease.
func (k *keeper) Context() context.Context { return keptContext{k.ctx, k} }

// keptContext reads the clock in Err, because a process that resumes after a pause can run before
// its overdue timers.
type keptContext struct {
	context.Context
	k *keeper
}

func (c keptContext) Err() error {
	c.k.parent.Err() // checks the lease of an attached hold
	c.k.check()
	return c.Context.Err()
}

// Expiry returns the earliest time at which the lease can expire without another renewal.
func (k *keeper) Expiry() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ends
}

// Renewed returns a channel that receives the new expiry after a renewal. It buffers only the
// latest one and is never closed.
func (k *keeper) Renewed() <-chan time.Time { return k.renewed }

// RenewUntilReleased keeps the renewal going after the context was cancelled for lack of one. It
// is for work that cannot be stopped. By default the renewal ends with the context.
func (k *keeper) RenewUntilReleased() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.persist = true
}
