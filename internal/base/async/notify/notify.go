// Package notify wakes goroutines that wait on a channel.
package notify

import (
	"context"
	"sync"
)

// Send wakes the receiver of c without blocking. c must have a capacity of 1, so that the receiver
// finds one notification for any number that were sent while it was busy.
func Send(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Broadcast wakes all goroutines that wait for a change. Unlike sync.Cond, it can be used in a
// select. The caller must hold the lock that guards the changing state. The zero value is ready to
// use.
type Broadcast struct {
	next chan struct{} // nil without waiters
}

// Next returns a channel that the next call of Notify closes.
func (b *Broadcast) Next() <-chan struct{} {
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

// Notify wakes the current waiters.
func (b *Broadcast) Notify() {
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// Wait releases mu until the next call of Notify or the end of ctx.
func (b *Broadcast) Wait(ctx context.Context, mu sync.Locker) {
	next := b.Next()
	mu.Unlock()
	defer mu.Lock()
	select {
	case <-next:
	case <-ctx.Done():
	}
}
