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

// cacheBytes returns the size of one replica's caches. All replicas share a part of the budget.
func (n *Node) cacheBytes() int { return n.cfg.share(32) / max(1, n.set.Len()) }

// newPageCache returns the cache for the pages of collections, or nil if the budget has no room for
// one.
func (c *Config) newPageCache() *fsm.PageCache {
	if c.MemoryBytes < 512<<20 {
		return nil
	}
	return fsm.NewPageCache(c.share(16))
}

// appendEntriesMax returns how many entries Raft may read at once for a lagging follower, or 0 for
// the default. Raft limits only their number, and each can have the size of the largest value.
func (c *Config) appendEntriesMax() int {
	if c.MemoryBytes == 0 || c.MemoryBytes >= 2<<30 {
		return 0
	}
	return max(8, c.share(32<<20))
}
