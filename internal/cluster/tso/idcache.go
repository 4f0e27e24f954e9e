package tso

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/op"
)

// IDCache allocates timestamps in blocks, for callers that need them to be unique but not fresh. It
// is safe for concurrent use.
type IDCache struct {
	// Allocate allocates n consecutive timestamps and returns the first.
	Allocate func(ctx context.Context, n int) (op.Timestamp, error)
	// BlockSize is the number of IDs that the cache allocates at a time.
	BlockSize int
	// MaxAge is the age at which the cache drops its IDs, or 0 if it keeps them.
	MaxAge time.Duration

	mu        sync.Mutex
	next, end op.Timestamp // The unused IDs are [next, end).
	asked     time.Time
}

// Next returns an unused ID, and the time at which the oracle was asked for it.
func (c *IDCache) Next(ctx context.Context) (id op.Timestamp, asked time.Time, err error) {
	id, asked = c.Cached()
	if id != 0 {
		return id, asked, nil
	}
	asked = time.Now()
	id, err = c.Allocate(ctx, c.BlockSize)
	if err != nil {
		return 0, asked, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if id >= c.next { // A concurrent call may have stored a later block.
		c.next, c.end, c.asked = id+1, id+op.Timestamp(c.BlockSize), asked
	}
	return id, asked, nil
}

// Cached is like Next, but returns 0 instead of asking the oracle.
func (c *IDCache) Cached() (id op.Timestamp, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == c.end || c.MaxAge > 0 && time.Since(c.asked) > c.MaxAge {
		return 0, asked
	}
	c.next++
	return c.next - 1, c.asked
}
