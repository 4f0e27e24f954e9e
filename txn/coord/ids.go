package coord

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/op"
)

// ids are timestamps that were taken ahead, for transactions that run where their names are (direct). Those need one that nobody else has,
// and from which on their time counts; it need not be later than what was before, for nothing is read or written at it. So they don't wait
// for the clock's leader. One that is a little old only makes the transaction's time that much shorter.
type ids struct {
	mu    sync.Mutex
	next  op.Timestamp
	end   op.Timestamp
	taken time.Time
}

const (
	idsAhead = 16                    // at a time
	idsAge   = 50 * time.Millisecond // after which they are not used any more; small beside a transaction's deadline
)

// id is a transaction's id.
func (c *Coordinator) id(ctx context.Context) (op.Timestamp, error) {
	if id := c.ids.pop(); id != 0 {
		return id, nil
	}
	asked := time.Now()
	first, err := c.router.Now(ctx, idsAhead)
	if err != nil {
		return 0, err
	}
	c.ids.put(first+1, first+idsAhead, asked)
	return first, nil
}

// pop is 0 when there is none.
func (i *ids) pop() (id op.Timestamp) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.next == i.end || time.Since(i.taken) > idsAge {
		return 0
	}
	id, i.next = i.next, i.next+1
	return id
}

// put keeps those from next to before end, which were asked for at some time, instead of older ones.
func (i *ids) put(next, end op.Timestamp, asked time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if next > i.next {
		i.next, i.end, i.taken = next, end, asked
	}
}
