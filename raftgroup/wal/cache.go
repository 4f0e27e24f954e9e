package wal

import "github.com/hashicorp/raft"

// cache keeps the newest entries of all groups in memory, up to cacheEntries and maxBytes. The
// groups' slots point to the entries, and the queue only records the eviction order. Only the writer
// uses it.
type cache struct {
	queue    []cached // oldest first
	bytes    int
	maxBytes int
}

type cached struct {
	g   *Group
	log *raft.Log
}

// clone deep-copies entries, so that the cache does not alias the caller's memory. It returns nil
// if they are too large to cache.
func clone(logs []*raft.Log) []raft.Log {
	bytes := 0
	for _, e := range logs {
		bytes += cost(e)
	}
	if len(logs) > cacheEntries || bytes > cacheBytes/4 {
		return nil
	}
	out := make([]raft.Log, len(logs))
	for i, e := range logs {
		out[i] = *e
		// An empty slice becomes nil, as in a read from disk.
		out[i].Data = append([]byte(nil), e.Data...)
		out[i].Extensions = append([]byte(nil), e.Extensions...)
		out[i].AppendedAt = e.AppendedAt.Round(0).UTC()
	}
	return out
}

func cost(e *raft.Log) int { return len(e.Data) + len(e.Extensions) }

// add registers entries that were just attached to g's slots. The caller must hold no group's lock.
func (c *cache) add(g *Group, logs []raft.Log) {
	for i := range logs {
		c.queue = append(c.queue, cached{g: g, log: &logs[i]})
		c.bytes += cost(&logs[i])
	}
	for c.bytes > c.maxBytes || len(c.queue) > cacheEntries {
		old := c.queue[0]
		old.g.uncache(old.log)
		c.bytes -= cost(old.log)
		c.queue[0] = cached{}
		c.queue = c.queue[1:]
	}
}
