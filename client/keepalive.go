package client

import (
	"context"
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

// keeper has the renewer repeat a renewal, and maintains the context of a Hold or Lease.
type keeper struct {
	clock   *clock
	parent  context.Context
	ctx     context.Context
	cancel  context.CancelCauseFunc
	halt    context.CancelFunc // stops the renewal
	renewed chan time.Time
	margin  time.Duration
	overdue error // the cause of ctx if no renewal succeeds in time; nil for a check, which has no deadline

	mu      sync.Mutex
	ends    time.Time // on the clock
	timer   *time.Timer
	persist bool
}

// keep starts r. The renewal and the context end with parent.
func (r renewal) keep(parent context.Context, ends time.Time, overdue error) *keeper {
	k := &keeper{clock: r.pool.clock, parent: parent, renewed: make(chan time.Time, 1), margin: Margin(r.ttl), overdue: overdue, ends: ends}
	if r.check {
		k.overdue = nil
	}
	k.ctx, k.cancel = context.WithCancelCause(parent)
	renewing, halt := context.WithCancel(parent)
	k.halt = halt
	k.timer = time.AfterFunc(k.clock.until(ends)-k.margin, k.check)
	context.AfterFunc(renewing, func() { k.timer.Stop() })
	r.renewer().add(renewing, r, ends, k.expires, k.stop)
	return k
}

// check cancels the context if the lease is about to expire.
func (k *keeper) check() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.overdue == nil || k.clock.until(k.ends) > k.margin {
		return
	}
	k.cancel(k.overdue)
	if !k.persist {
		k.halt()
	}
}

// expires records the expiry after a renewal or a suspend.
func (k *keeper) expires(ends time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ends = ends
	k.timer.Reset(k.clock.until(ends) - k.margin)
	select {
	case <-k.renewed:
	default:
	}
	k.renewed <- k.clock.standard(ends)
}

// stop cancels the context and ends the renewal. An attempt that is in flight may still be applied.
func (k *keeper) stop(cause error) {
	k.cancel(cause)
	k.halt()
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

// Expiry returns the earliest time at which the lease can expire without another renewal or a suspend.
func (k *keeper) Expiry() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.clock.standard(k.ends)
}

// Renewed returns a channel that receives the new expiry after a renewal, and after a suspend of
// the machine, which can make it earlier. It buffers only the latest one and is never closed.
func (k *keeper) Renewed() <-chan time.Time { return k.renewed }

// RenewUntilReleased keeps the renewal going after the context was cancelled for lack of one. It
// is for work that cannot be stopped. By default the renewal ends with the context.
func (k *keeper) RenewUntilReleased() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.persist = true
}
