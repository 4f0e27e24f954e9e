package wal

import "github.com/hashicorp/raft"

// cache keeps the newest entries of all groups in memory, up to cacheEntries and maxBytes. The
// groups' slots point to the entries, and the ring only records the eviction order. Only the writer
// uses it.
type cache struct {
	ring     []cached
	head     int // oldest
	n        int
	bytes    int
	maxBytes int
}

type cached struct {
	g   *Group
	log *raft.Log
}

func newCache(maxBytes int) cache {
	return cache{ring: make([]cached, cacheEntries), maxBytes: maxBytes}
}

// clone deep-copies entries, so that the cache does not alias the caller's memory. It returns nil
// if they are too large to cache.
func clone(logs []*raft.Log) []raft.Log {
	bytes := 0
	for _, e := range logs {
		bytes += len(e.Data) + len(e.Extensions)
	}
	if len(logs) > cacheEntries || bytes > cacheBytes/4 {
		return nil
	}
	data := make([]byte, 0, bytes)
	out := make([]raft.Log, len(logs))
	for i, e := range logs {
		out[i] = *e
		data, out[i].Data = cut(data, e.Data)
		data, out[i].Extensions = cut(data, e.Extensions)
		out[i].AppendedAt = e.AppendedAt.Round(0).UTC()
	}
	return out
}

// cut appends b to data and returns the copy. It returns nil for an empty b, as a read from disk
// does.
func cut(data, b []byte) (rest, copied []byte) {
	if len(b) == 0 {
		return data, nil
	}
	n := len(data)
	data = append(data, b...)
	return data, data[n:len(data):len(data)]
}

func cost(e *raft.Log) int { return len(e.Data) + len(e.Extensions) }

// add registers entries that were just attached to g's slots. The caller must hold no group's lock.
func (c *cache) add(g *Group, logs []raft.Log) {
	for i := range logs {
		if c.n == len(c.ring) {
			c.evict()
		}
		c.ring[(c.head+c.n)%len(c.ring)] = cached{g: g, log: &logs[i]}
		c.n++
		c.bytes += cost(&logs[i])
	}
	for c.bytes > c.maxBytes {
		c.evict()
	}
}

func (c *cache) evict() {
	old := &c.ring[c.head]
	old.g.uncache(old.log)
	c.bytes -= cost(old.log)
	*old = cached{}
	c.head = (c.head + 1) % len(c.ring)
	c.n--
}
