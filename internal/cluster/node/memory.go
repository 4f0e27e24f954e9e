package node

import "kahuna/internal/state/fsm"

// share returns the given fraction of the memory budget, or 0, which selects a default, if there is
// no budget.
func (c *Config) share(divisor int64) int { return int(c.MemoryBytes / divisor) }

// concurrentReads returns the number of partition.ReadSlots, or 0 for no limit.
func (c *Config) concurrentReads() int {
	if c.MemoryBytes == 0 {
		return 0
	}
	return max(2, c.share(128<<20))
}

// smallBudget is the budget that a node needs for its requests and its store. Only memory beyond it
// goes to the caches in large parts.
const smallBudget = 512 << 20

// newCaches returns the node's caches. The record cache grows from 1/32 of a small budget to a
// quarter of 2 GiB and more.
func (c *Config) newCaches() *fsm.Caches {
	if c.Partition.Caches != nil { // A simulation brings its own.
		return c.Partition.Caches
	}
	if c.MemoryBytes < smallBudget {
		return fsm.NewCaches(c.share(32), c.share(64))
	}
	records := min(max(c.share(32), int((c.MemoryBytes-smallBudget)/3)), c.share(4))
	return fsm.NewCaches(records, c.share(16))
}

// appendEntriesMax returns how many entries Raft may read at once for a lagging follower, or 0 for
// the default. Raft limits only their number, and each can have the size of the largest value.
func (c *Config) appendEntriesMax() int {
	if c.MemoryBytes == 0 || c.MemoryBytes >= 2<<30 {
		return 0
	}
	return max(8, c.share(32<<20))
}

// keepsTableBuffers reports whether the store's buffers for building tables take less than a fifth of
// the budget.
func (c *Config) keepsTableBuffers() bool {
	return c.MemoryBytes > 0 && c.MemoryBytes >= 128*c.Store.MemTableBytes
}
