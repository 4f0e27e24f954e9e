// Package tracking records which clients of a node have cached which keys (CLIENT TRACKING), and
// sends them invalidations when those keys change.
//
// A session calls Remember before it reads a key, and Confirm after it has written the reply. If
// the key was invalidated in between, Confirm repeats the invalidation. A reply with a possibly
// stale value is therefore always followed by an invalidation.
//
// The table names the keys that it invalidates whenever it can, even if any key may have changed. A null
// invalidation is not safe with every client: node-redis applies it only to the replies that it has
// already stored. It then stores a reply that was in flight, and expects an invalidation for it that the
// table, which has forgotten the key, would never send.
package tracking

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"kahuna/internal/op"
)

// Client is a client that has enabled tracking.
type Client struct {
	invalidate Invalidate
	broadcast  bool
	prefixes   []string // for broadcast mode; constant while the client is in a table

	// Table.mu guards the following fields.
	keys      map[string]uint64 // the tracked keys, each with the value of reads at its last read
	reads     uint64            // counts the calls of Remember
	listening bool              // the prefixes are registered
}

// Invalidate sends a client the keys that may have changed. An empty list means all keys. It runs
// under the table's lock and must not block or call the table.
type Invalidate func(keys []string)

// NewClient returns a client that tracks the keys it reads.
func NewClient(invalidate Invalidate) *Client {
	return &Client{invalidate: invalidate, keys: map[string]uint64{}}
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
	feed    *feed // nil while the table is not subscribed to changes
}

// feed is the table's subscription to changes.
type feed struct {
	ready chan struct{} // closed when follow has returned
	stop  func()        // set before ready is closed
}

// nameBytes is the average key length that a full table may have. Without this bound, keys of
// several kilobytes would take gigabytes.
const nameBytes = 256

// full reports whether the table has no room for another entry. t.mu must be held.
func (t *Table) full() bool { return t.entries >= t.limit || t.bytes >= t.limit*nameBytes }

// New returns a table that holds at most limit entries, one for each key and client that tracks it.
// The table calls follow when it first needs Changed, Lost and Flushed calls, and calls the returned
// stop on a new goroutine when its last client leaves. follow returns when those calls cover all later
// changes, and clients wait for that. It may be nil.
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

// Add adds a client to the table. For a broadcast client, it waits until changes are reported.
func (t *Table) Add(c *Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clients[c] = struct{}{}
	if c.broadcast {
		t.listen()
		c.listening = true
	}
	for _, prefix := range c.prefixes {
		if t.prefixes[prefix] == nil {
			t.prefixes[prefix] = map[*Client]struct{}{}
			t.lengths[len(prefix)]++
		}
		t.prefixes[prefix][c] = struct{}{}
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
	if len(t.clients) == 0 && t.feed != nil {
		go t.feed.stop() // It is ready, because the client that started it has waited for that.
		t.feed = nil
	}
}

// listen subscribes the table to changes, and waits until they are reported. t.mu must be held, and is
// released during the wait. The caller's client must be in the table.
func (t *Table) listen() {
	if t.feed == nil {
		f := &feed{ready: make(chan struct{})}
		t.feed = f
		t.mu.Unlock()
		f.stop = t.follow()
		close(f.ready)
		t.mu.Lock()
	}
	ready := t.feed.ready
	select {
	case <-ready:
	default:
		t.mu.Unlock()
		<-ready
		t.mu.Lock()
	}
}

// Remember tracks keys that a client is about to read. If the table is full, it evicts other keys.
// The first call waits until changes are reported.
func (t *Table) Remember(c *Client, keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.listen()
	c.reads++
	for _, key := range keys {
		if _, tracked := c.keys[string(key)]; tracked {
			c.keys[string(key)] = c.reads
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
		c.keys[name] = c.reads
		t.entries++
		t.bytes += len(name)
	}
}

// evict invalidates an arbitrary key.
func (t *Table) evict() {
	for key := range t.keys {
		for c := range t.keys[key] {
			t.forget(key, c)
			c.invalidate([]string{key})
		}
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
func (t *Table) Changed(keys []string) { t.Wrote(nil, keys, nil) }

// Wrote is Changed for keys that a client has written itself. The writer's own invalidation goes to
// notify. If that is nil, the writer gets none and keeps its keys.
func (t *Table) Wrote(writer *Client, keys []string, notify Invalidate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byClient := map[*Client][]string{}
	note := func(c *Client, key string) {
		if c != writer || notify != nil {
			t.forget(key, c)
			byClient[c] = append(byClient[c], key)
		}
	}
	for _, key := range keys {
		if op.Tagged([]byte(key)) {
			key = key[len(key)-len(op.ClientName([]byte(key))):]
		}
		for c := range t.keys[key] {
			note(c, key)
		}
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
		if c == writer {
			notify(keys)
		} else {
			c.invalidate(keys)
		}
	}
}

// WroteAny invalidates all keys of a client whose write does not name its keys. notify is as for Wrote.
func (t *Table) WroteAny(writer *Client, notify Invalidate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if notify != nil && !t.invalidateByName(writer, notify) {
		notify(nil)
	}
}

// forget stops tracking a key for one client, if it does. t.mu must be held.
func (t *Table) forget(key string, c *Client) {
	if _, tracked := c.keys[key]; !tracked {
		return
	}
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
		if !t.invalidateByName(c, c.invalidate) {
			c.invalidate(nil)
		}
	}
}

// Flushed is Lost for FLUSHDB and FLUSHALL. As in Redis, every client gets a null invalidation.
func (t *Table) Flushed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.clients {
		t.invalidateByName(c, c.invalidate)
		c.invalidate(nil)
	}
}

const (
	// namedBytesMax limits the message that names all keys of a client. It is well below the limit on a
	// connection's unsent pushed data.
	namedBytesMax = 1 << 20
	// framingBytes is about what the protocol adds to a name.
	framingBytes = 8
)

// invalidateByName stops tracking the keys of c and passes them to notify. It reports whether that has
// covered all that c may have cached. If not, the caller must send a null invalidation. The names are
// then those of the latest reads, whose replies may still be in flight. t.mu must be held.
func (t *Table) invalidateByName(c *Client, notify Invalidate) (complete bool) {
	keys := slices.Collect(maps.Keys(c.keys))
	bytes := 0
	for _, key := range keys {
		bytes += len(key) + framingBytes
	}
	named := keys
	if bytes > namedBytesMax {
		named = c.latestKeys()
	}
	for _, key := range keys {
		t.forget(key, c)
	}
	if len(named) > 0 {
		notify(named)
	}
	return len(named) == len(keys) && !c.listening
}

// latestKeys returns the most recently read keys that fit into namedBytesMax.
func (c *Client) latestKeys() (keys []string) {
	type read struct {
		key    string
		number uint64
	}
	reads := make([]read, 0, len(c.keys))
	for key, number := range c.keys {
		reads = append(reads, read{key, number})
	}
	slices.SortFunc(reads, func(a, b read) int { return cmp.Compare(b.number, a.number) })
	bytes := 0
	for _, r := range reads {
		bytes += len(r.key) + framingBytes
		if bytes > namedBytesMax {
			break
		}
		keys = append(keys, r.key)
	}
	return keys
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
