package tso

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/op"
)

const (
	// stockAgeMax is the age up to which Stocked returns IDs.
	stockAgeMax = time.Minute
	// estimateSlack is how far an estimate of cluster time may be off, besides the duration of the requests.
	estimateSlack = burstMilli * time.Millisecond
	// requestTimeMax is the duration from which a request says too little about cluster time.
	requestTimeMax = 250 * time.Millisecond
	// requestDelayMax is how much longer than usual a request may take if its IDs are to be stocked.
	requestDelayMax = 50 * time.Millisecond
)

// ID is a timestamp that the oracle has allocated between two local times.
//
// An ID from Stocked also gives an estimate of cluster time: TS plus the time since Since. The estimate
// is never below the cluster time at the call of Stocked, so it does not shorten a TTL.
//
//   - An ID that was allocated before the call counts from Asked. Its estimate is ahead by up to the
//     duration of the request, so the cache does not stock the IDs of a slow request.
//   - An ID that was allocated during the call counts from Received. Its estimate is never ahead, however
//     long the request took.
type ID struct {
	TS              op.Timestamp
	Asked, Received time.Time
	// Since is the local time at which the estimate of cluster time is TS.
	Since time.Time
}

// Now returns the estimate of the current timestamp.
func (id ID) Now() op.Timestamp { return id.TS.Add(time.Since(id.Since).Milliseconds()) }

// took returns the duration of the ID's request.
func (id ID) took() time.Duration { return id.Received.Sub(id.Asked) }

// Predicts reports whether the estimate of cluster time agrees with a later timestamp, which was
// allocated between asked and received.
func (id ID) Predicts(ts op.Timestamp, asked, received time.Time) bool {
	elapsed := timeOf(ts) - timeOf(id.TS)
	least, most := asked.Sub(id.Received), received.Sub(id.Asked)
	return received.Sub(asked) < requestTimeMax && elapsed >= least-estimateSlack && elapsed <= most+estimateSlack
}

// IDCache allocates timestamps in blocks, for callers that need them to be unique but not fresh. It
// asks the oracle only on behalf of a call, so it does no work while it is unused. It is safe for
// concurrent use.
type IDCache struct {
	// Allocate allocates n consecutive timestamps and returns the first.
	Allocate func(ctx context.Context, n int) (op.Timestamp, error)
	// BlockSize is the number of IDs that the cache allocates at a time.
	BlockSize int
	// MaxAge is the age up to which an ID is recent, or 0 if all are.
	MaxAge time.Duration
	// Go runs a function in the background and reports whether it did. Only Stocked and Refill use it.
	Go func(f func(ctx context.Context)) bool

	mu        sync.Mutex
	next      ID           // The unused IDs are [next.TS, end).
	end       op.Timestamp // See next.
	slow      bool         // Whether the request for the unused IDs was too slow for Stocked.
	refilling *Refill      // The latest refill while it is in flight, or nil.
	requests  requestTimes
}

// requestTimes learns how long a request to the oracle usually takes, which depends on the network.
type requestTimes struct {
	last  ID            // The latest request that began after the one before it had ended.
	usual time.Duration // The duration of the request before last.
}

// add records a request and reports whether it was slow. It compares the request with one that ended
// before it began, because a stall of the oracle delays all requests in flight alike.
func (r *requestTimes) add(id ID) (slow bool) {
	if id.took() >= requestTimeMax {
		return true
	}
	if !id.Asked.Before(r.last.Received) {
		r.usual = r.last.took()
		r.last = id
	}
	return id.took() > r.usual+requestDelayMax
}

// Next returns an unused, recent ID.
func (c *IDCache) Next(ctx context.Context) (op.Timestamp, error) {
	if id := c.Cached(); id != 0 {
		return id, nil
	}
	id, err := c.allocate(ctx, time.Now())
	return id.TS, err
}

// Cached is like Next, but returns 0 instead of asking the oracle.
func (c *IDCache) Cached() op.Timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next.TS == c.end || !c.recent(c.next.Asked) {
		return 0
	}
	c.next.TS++
	return c.next.TS - 1
}

func (c *IDCache) recent(asked time.Time) bool { return c.MaxAge == 0 || time.Since(asked) <= c.MaxAge }

// Stocked returns an unused ID that need not be recent. It refills the cache in the background before
// that runs out or becomes too old, so a caller waits only after a long pause or a slow request.
// If the ID is not recent, cluster time may have stepped or drifted since, and the caller must check its
// estimate with ID.Predicts.
func (c *IDCache) Stocked(ctx context.Context) (id ID, recent bool, err error) {
	c.mu.Lock()
	id = c.next
	left, age := int(c.end-id.TS), time.Since(id.Asked)
	if left == 0 || age > stockAgeMax || c.slow {
		c.mu.Unlock()
		id, err = c.allocate(ctx, time.Now())
		id.Since = id.Received
		return id, true, err
	}
	c.next.TS++
	low := c.refilling == nil && (left <= c.BlockSize/2 || age > stockAgeMax/2)
	c.mu.Unlock()
	if low {
		c.Refill()
	}
	return id, c.recent(id.Asked), nil
}

// allocate replaces the cached IDs by a new block, and returns the block's first ID.
func (c *IDCache) allocate(ctx context.Context, asked time.Time) (ID, error) {
	first, err := c.Allocate(ctx, c.BlockSize)
	if err != nil {
		return ID{}, err
	}
	id := ID{TS: first, Asked: asked, Received: time.Now(), Since: asked}
	c.mu.Lock()
	defer c.mu.Unlock()
	slow := c.requests.add(id)
	if first >= c.next.TS { // A concurrent call may have stored a later block.
		c.next, c.end, c.slow = id, first+op.Timestamp(c.BlockSize), slow
		c.next.TS++
	}
	return id, nil
}

// Refill is a request for a block of IDs that runs in the background.
type Refill struct {
	asked time.Time
	first ID
	err   error
	done  chan struct{} // Closed when first and err are set.
}

// Refill starts a refill, unless a recent one is in flight, and returns it.
func (c *IDCache) Refill() *Refill {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.refilling; r != nil && c.recent(r.asked) {
		return r
	}
	r := &Refill{asked: time.Now(), done: make(chan struct{})}
	if !c.Go(func(ctx context.Context) { c.runRefill(ctx, r) }) {
		r.err = context.Canceled
		close(r.done)
		return r
	}
	c.refilling = r
	return r
}

func (c *IDCache) runRefill(ctx context.Context, r *Refill) {
	r.first, r.err = c.allocate(ctx, r.asked)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refilling == r {
		c.refilling = nil
	}
	close(r.done)
}

// Await returns the first timestamp of the block. Several callers may get the same one.
func (r *Refill) Await(ctx context.Context) (ID, error) {
	select {
	case <-r.done:
		return r.first, r.err
	case <-ctx.Done():
		return ID{}, ctx.Err()
	}
}
