// Package tracking records which clients of a node have cached which keys (CLIENT TRACKING), and
// sends them invalidations when those keys change.
//
// A session calls Remember before it reads a key, and Confirm after it has written the reply. If
// the key was invalidated in between, Confirm repeats the invalidation. A reply with a possibly
// stale value is therefore always followed by an invalidation.
package tracking

import (
	"sync"

	"kahuna/internal/op"
)

// Client is a client that has enabled tracking.
type Client struct {
	invalidate Invalidate
	broadcast  bool
	prefixes   []string            // for broadcast mode; constant while the client is in a table
	keys       map[string]struct{} // the tracked keys, guarded by Table.mu
}

// Invalidate sends a client the keys that may have changed. An empty list means all keys. It runs
// under the table's lock and must not block or call the table.
type Invalidate func(keys []string)

// NewClient returns a client that tracks the keys it reads.
func NewClient(invalidate Invalidate) *Client {
	return &Client{invalidate: invalidate, keys: map[string]struct{}{}}
}

// NewBroadcast returns a client that is notified of every key with one of the prefixes, or of all
// keys if there are none.
func NewBroadcast(invalidate Invalidate, prefixes []string) *Client {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	return &Client{invalidate: invalidate, broadcast: true, prefixes: prefixes}
}

// Table holds the tracking clients of a node. It is safe for concurrent use.
type Table struct {
	follow func() (stop func())

	mu       sync.Mutex // guards the fields below and is held while clients are notified
	limit    int        // the limit on entries
	clients  map[*Client]struct{}
	keys     map[string]map[*Client]struct{}
	entries  int // the number of (key, client) pairs in keys
	bytes    int // the total length of the keys in those pairs
	prefixes map[string]map[*Client]struct{}
	// lengths counts the prefixes of each length. A key is looked up once per length, regardless of
	// the number of prefixes.
	lengths map[int]int
	stop    func() // nil while the table is not subscribed to changes
}

// nameBytes is the average key length that a full table may have. Without this bound, keys of
// several kilobytes would take gigabytes.
const nameBytes = 256

// full reports whether the table has no room for another entry. t.mu must be held.
func (t *Table) full() bool { return t.entries >= t.limit || t.bytes >= t.limit*nameBytes }

// New returns a table that holds at most limit entries, one for each key and client that tracks it.
// The table calls follow when it first needs Changed and Lost calls, and calls the returned stop on
// a new goroutine when its last client leaves. follow may be nil.
func New(limit int, follow func() (stop func())) *Table {
	if follow == nil {
		follow = func() func() { return func() {} }
	}
	return &Table{
		limit:    limit,
		follow:   follow,
		clients:  map[*Client]struct{}{},
		keys:     map[string]map[*Client]struct{}{},
		prefixes: map[string]map[*Client]struct{}{},
		lengths:  map[int]int{},
	}
}

// Add adds a client to the table.
func (t *Table) Add(c *Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clients[c] = struct{}{}
	for _, prefix := range c.prefixes {
		if t.prefixes[prefix] == nil {
			t.prefixes[prefix] = map[*Client]struct{}{}
			t.lengths[len(prefix)]++
		}
		t.prefixes[prefix][c] = struct{}{}
		t.listen()
	}
}

// Remove removes a client. The client gets no invalidation after Remove returns.
func (t *Table) Remove(c *Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.clients, c)
	for key := range c.keys {
		t.forget(key, c)
	}
	for _, prefix := range c.prefixes {
		delete(t.prefixes[prefix], c)
		if len(t.prefixes[prefix]) == 0 {
			delete(t.prefixes, prefix)
			t.lengths[len(prefix)]--
			if t.lengths[len(prefix)] == 0 {
				delete(t.lengths, len(prefix))
			}
		}
	}
	if len(t.clients) == 0 && t.stop != nil {
		go t.stop()
		t.stop = nil
	}
}

// listen subscribes the table to changes. t.mu must be held.
func (t *Table) listen() {
	if t.stop == nil {
		t.stop = t.follow()
	}
}

// Remember tracks keys that a client is about to read. If the table is full, it evicts other keys.
func (t *Table) Remember(c *Client, keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.listen()
	for _, key := range keys {
		if _, tracked := c.keys[string(key)]; tracked {
			continue
		}
		for t.full() && t.entries > 0 {
			t.evict()
		}
		name := string(key)
		if t.keys[name] == nil {
			t.keys[name] = map[*Client]struct{}{}
		}
		t.keys[name][c] = struct{}{}
		c.keys[name] = struct{}{}
		t.entries++
		t.bytes += len(name)
	}
}

// evict invalidates an arbitrary key.
func (t *Table) evict() {
	for key := range t.keys {
		t.changed(key, func(c *Client, key string) { c.invalidate([]string{key}) })
		return
	}
}

// Confirm invalidates those of the keys, passed to Remember earlier, that are no longer tracked for
// the client.
func (t *Table) Confirm(c *Client, keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var gone []string
	for _, key := range keys {
		if _, tracked := c.keys[string(key)]; !tracked {
			gone = append(gone, string(key))
		}
	}
	if len(gone) > 0 {
		c.invalidate(gone)
	}
}

// Changed sends invalidations to the clients that track one of the keys or a prefix of it, and
// stops tracking the keys. It takes stored names. As in Redis, a tracked name stands for that key in
// every database.
func (t *Table) Changed(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byClient := map[*Client][]string{}
	note := func(c *Client, key string) { byClient[c] = append(byClient[c], key) }
	for _, key := range keys {
		if op.Tagged([]byte(key)) {
			key = key[len(key)-len(op.ClientName([]byte(key))):]
		}
		t.changed(key, note)
		for n := range t.lengths {
			if n > len(key) {
				continue
			}
			for c := range t.prefixes[key[:n]] {
				note(c, key)
			}
		}
	}
	for c, keys := range byClient {
		c.invalidate(keys)
	}
}

// changed calls note for each client that tracks a key, and stops tracking it. t.mu must be held.
func (t *Table) changed(key string, note func(*Client, string)) {
	for c := range t.keys[key] {
		t.forget(key, c)
		note(c, key)
	}
}

// forget stops tracking a key for one client. t.mu must be held.
func (t *Table) forget(key string, c *Client) {
	delete(c.keys, key)
	delete(t.keys[key], c)
	t.entries--
	t.bytes -= len(key)
	if len(t.keys[key]) == 0 {
		delete(t.keys, key)
	}
}

// Lost invalidates all keys for every client that may have cached any.
func (t *Table) Lost() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.clients {
		if len(c.keys) > 0 || c.broadcast {
			clear(c.keys)
			c.invalidate(nil)
		}
	}
	clear(t.keys)
	t.entries, t.bytes = 0, 0
}

// Limit returns the maximum number of entries.
func (t *Table) Limit() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.limit
}

// SetLimit changes the maximum number of entries and evicts keys to meet it.
func (t *Table) SetLimit(limit int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limit = limit
	for t.entries > limit || t.bytes > limit*nameBytes {
		t.evict()
	}
}

// Counts holds the size of a table. Entries counts the (key, client) pairs.
type Counts struct{ Clients, Keys, Entries, Prefixes int }

// Counts returns the size of the table.
func (t *Table) Counts() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Counts{len(t.clients), len(t.keys), t.entries, len(t.prefixes)}
}
