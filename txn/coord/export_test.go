package coord

import (
	"context"

	"kahuna/internal/op"
)

// ShareFirstWrites makes the direct commits whose first write is to one of the keys behave as if
// another were running, so that their primary's part runs last.
func (c *Coordinator) ShareFirstWrites(keys ...string) {
	for _, key := range keys {
		c.firstWrites.add([][]byte{[]byte(key)}, 1)
	}
}

// Transact runs fn as a Job whose keys are not known in advance.
func (c *Coordinator) Transact(ctx context.Context, watches []op.ReadVersion, fn func(tx Doer) error) (done bool, err error) {
	out, err := c.Run(ctx, &Job{Watches: watches, Run: fn})
	return out.Done, err
}

// Open returns the number of open interactive transactions.
func (c *Coordinator) Open() int {
	c.txns.mu.Lock()
	defer c.txns.mu.Unlock()
	return len(c.txns.open)
}
