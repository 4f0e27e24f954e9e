package coord

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/op"
)

// idCache holds timestamps allocated in advance as IDs for direct commits and for transactions at the
// leader, which saves a round trip to the oracle.
// Such an ID must be unique and starts the deadline, but nothing is read or written
// at it, so it need not be fresh. An older ID only shortens the time until the deadline.
type idCache struct {
	mu    sync.Mutex
	next  op.Timestamp
	end   op.Timestamp
	taken time.Time
}

const (
	idsAhead = 16                    // allocated at a time
	idsAge   = 50 * time.Millisecond // age at which they are dropped; small compared with the deadline
)

// id returns a new transaction ID for a direct commit.
func (c *Coordinator) id(ctx context.Context) (op.Timestamp, error) {
	id, _, err := c.recentID(ctx)
	return id, err
}

// recentID is id, and also returns when the oracle was asked for it.
func (c *Coordinator) recentID(ctx context.Context) (id op.Timestamp, asked time.Time, err error) {
	if id, asked = c.ids.pop(); id != 0 {
		return id, asked, nil
	}
	asked = time.Now()
	first, err := c.router.Now(ctx, idsAhead)
	if err != nil {
		return 0, asked, err
	}
	c.ids.put(first+1, first+idsAhead, asked)
	return first, asked, nil
}

// pop returns a cached ID, or 0 if there is none.
func (i *idCache) pop() (id op.Timestamp, asked time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.next == i.end || time.Since(i.taken) > idsAge {
		return 0, asked
	}
	id, i.next = i.next, i.next+1
	return id, i.taken
}

// put replaces older IDs by [next, end), which were requested at the given time.
func (i *idCache) put(next, end op.Timestamp, asked time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if next > i.next {
		i.next, i.end, i.taken = next, end, asked
	}
}
