package fsm

import (
	"bytes"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// cacheBytes is what a partition's cache of current records may hold, about.
const cacheBytes = 8 << 20

// recordCache keeps current records that were lately read or written, as they are stored. What an entry writes is in it before it
// is in the store, but only once the entry is committed, so it is never behind the store and never ahead of the log. A batch that
// fails ends the machine.
//
// Reads put into it what they found in the store, if no batch has begun since (generation): else it could be an older record
// than one that a batch has written.
//
// It has two generations of entries: what is used moves to the younger; when that is full, the older one goes.
type recordCache struct {
	mu         sync.RWMutex
	young, old map[string]*cached // what they point to is read and changed under mu
	bytes      int                // of the younger one
	generation uint64             // of batches: counts their beginnings and their ends, so it is odd while one is being applied
}

// cached is a stored record, or the knowledge that there is none.
type cached struct {
	value  []byte
	exists bool
}

func newRecordCache() *recordCache { return &recordCache{young: map[string]*cached{}} }

// advance notes the beginning or the end of a batch.
func (c *recordCache) advance() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation++
}

// clear forgets everything.
func (c *recordCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.young, c.old, c.bytes, c.generation = map[string]*cached{}, nil, 0, c.generation+2
}

// currentGeneration is the present generation.
func (c *recordCache) currentGeneration() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.generation
}

// peek looks a record up, from any goroutine.
func (c *recordCache) peek(key []byte) (cached, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if r := c.young[string(key)]; r != nil {
		return *r, true
	}
	if r := c.old[string(key)]; r != nil {
		return *r, true
	}
	return cached{}, false
}

// warm puts in what a read found in a snapshot that was taken after generation began, if that still lasts.
func (c *recordCache) warm(generation uint64, key []byte, r cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if generation%2 == 0 && c.generation == generation {
		c.put(key, r)
	}
}

// put needs the lock.
func (c *recordCache) put(key []byte, r cached) {
	if was := c.young[string(key)]; was != nil {
		c.bytes -= cost(key, *was)
		*was = r
	} else {
		entry := r // so that only what is new is allocated
		c.young[string(key)] = &entry
	}
	if c.bytes += cost(key, r); c.bytes > cacheBytes/2 {
		c.old, c.young, c.bytes = c.young, make(map[string]*cached, len(c.young)), 0
	}
}

// cost is about how many bytes an entry takes.
func cost(key []byte, r cached) int { return len(key) + len(r.value) + 64 }

func isCurrent(key []byte) bool { return key[0] == byte(storage.KindCurrent) }

// read reads a current record of a batch.
func (c *recordCache) read(b *storage.Batch, key []byte) (value []byte, exists bool, err error) {
	r, ok := c.peek(key)
	if !ok {
		if value, exists, err = b.Get(key); err != nil {
			return nil, false, err
		}
		r = cached{bytes.Clone(value), exists}
	}
	c.mu.Lock()
	c.put(key, r)
	c.mu.Unlock()
	return r.value, r.exists, nil
}

// wrote notes what the batch writes.
func (c *recordCache) wrote(key, value []byte, exists bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, cached{value, exists})
}

// Generation is to be asked for before the snapshot is taken whose reads go to Warm.
func (m *Machine) Generation() uint64 { return m.cache.currentGeneration() }

// Warm lets the cache have the current records of the names that reads were about, from the snapshot they were read in.
func (m *Machine) Warm(generation uint64, r mvcc.Reader, ops []op.Op) error {
	for _, o := range ops {
		n := o.Target()
		if n.Key == nil {
			continue
		}
		key := storage.AppendCurrent(nil, n)
		if _, known := m.cache.peek(key); known {
			continue
		}
		value, exists, err := r.Get(key)
		if err != nil {
			return err
		}
		m.cache.warm(generation, key, cached{bytes.Clone(value), exists})
	}
	return nil
}
