// Package backoff has the growing pause between the attempts of a loop.
package backoff

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
)

// Backoff is a pause that doubles with each use, up to a limit.
type Backoff struct{ first, limit, next time.Duration }

// New returns a Backoff whose pauses grow from first to limit.
func New(first, limit time.Duration) Backoff { return Backoff{first, limit, first} }

// Next returns the length of the next pause, for a caller that waits by itself.
func (b *Backoff) Next() time.Duration {
	pause := b.next
	b.next = min(2*pause, b.limit)
	return pause
}

// Pause sleeps for the next pause. It returns false if ctx ends first.
func (b *Backoff) Pause(ctx context.Context) bool { return clock.Pause(ctx, b.Next()) }

// Reset starts over at the first pause, as after progress.
func (b *Backoff) Reset() { b.next = b.first }
