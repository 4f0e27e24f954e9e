// Package tracking is which clients of a node have cached which keys (CLIENT TRACKING), so that they can be told when those change.
//
// Who reads a key notes it before (Remember) and looks afterwards, behind the reply, whether it is noted still (Confirm): if not, it is told
// again, so that the last word is never a reply with a value that may be old.
package tracking

import "sync"

// Client is a client that wants to hear.
type Client struct {
	tell      Tell
	broadcast bool
	prefixes  []string            // with broadcast; never changed while the client is in a table
	keys      map[string]struct{} // that it has noted; guarded by Table.mu
}

// Tell gives a client the names of keys that may have changed; none: all keys may have. It runs under the table's lock: it must not wait, and
// not call the table.
type Tell func(keys []string)

// NewClient makes a client that notes keys.
func NewClient(tell Tell) *Client { return &Client{tell: tell, keys: map[string]struct{}{}} }

// NewBroadcast makes a client that hears of every key that begins with one of the prefixes; without any, of all.
func NewBroadcast(tell Tell, prefixes []string) *Client {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	return &Client{tell: tell, broadcast: true, prefixes: prefixes}
}

// Table is the clients of a node. It is safe for concurrent use.
type Table struct {
	follow func() (stop func())

	mu       sync.Mutex // guards what follows, and is held while clients are told
	most     int        // that noted may be
	clients  map[*Client]struct{}
	keys     map[string]map[*Client]struct{}
	noted    int // in keys, each client of each key
	bytes    int // of the names of those
	prefixes map[string]map[*Client]struct{}
	lengths  map[int]int // how many prefixes have a length: a key is looked up once for each, however many there are
	stop     func()      // nil: the table is told of no changes
}

// nameBytes is how long the names of keys may be on average when there are as many as may be noted: those of some kilobytes would else take
// gigabytes.
const nameBytes = 256

// full tells whether there is no room for one more. t.mu is held.
func (t *Table) full() bool { return t.noted >= t.most || t.bytes >= t.most*nameBytes }

// New makes a table that notes at most so many keys, one that several clients have noted counted as often. It calls follow when it is to be
// told of changes (Changed, Lost) from then on, and stop, on a goroutine of its own, when it is not any more. nil: it is told anyway.
func New(most int, follow func() (stop func())) *Table {
	if follow == nil {
		follow = func() func() { return func() {} }
	}
	return &Table{most: most, follow: follow, clients: map[*Client]struct{}{}, keys: map[string]map[*Client]struct{}{}, prefixes: map[string]map[*Client]struct{}{}, lengths: map[int]int{}}
}

// Add puts a client into the table.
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

// Remove takes a client out. It is told nothing any more when Remove has returned.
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
			if t.lengths[len(prefix)]--; t.lengths[len(prefix)] == 0 {
				delete(t.lengths, len(prefix))
			}
		}
	}
	if len(t.clients) == 0 && t.stop != nil {
		go t.stop()
		t.stop = nil
	}
}

// listen has the table be told of changes. t.mu is held.
func (t *Table) listen() {
	if t.stop == nil {
		t.stop = t.follow()
	}
}

// Remember notes keys for a client that is about to read them. When there are too many, it makes room.
func (t *Table) Remember(c *Client, keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.listen()
	for _, key := range keys {
		if _, noted := c.keys[string(key)]; noted {
			continue
		}
		for t.full() && t.noted > 0 {
			t.evict()
		}
		name := string(key)
		if t.keys[name] == nil {
			t.keys[name] = map[*Client]struct{}{}
		}
		t.keys[name][c] = struct{}{}
		c.keys[name] = struct{}{}
		t.noted++
		t.bytes += len(name)
	}
}

// evict tells the clients of some key that it may have changed.
func (t *Table) evict() {
	for key := range t.keys {
		t.changed(key, func(c *Client, key string) { c.tell([]string{key}) })
		return
	}
}

// Confirm tells a client of those keys that are not noted any more, of what it has noted before it read.
func (t *Table) Confirm(c *Client, keys [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var gone []string
	for _, key := range keys {
		if _, noted := c.keys[string(key)]; !noted {
			gone = append(gone, string(key))
		}
	}
	if len(gone) > 0 {
		c.tell(gone)
	}
}

// Changed tells the clients that have noted one of the keys, which is then forgotten, and those that want to hear of all with its prefix.
func (t *Table) Changed(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	told := map[*Client][]string{}
	note := func(c *Client, key string) { told[c] = append(told[c], key) }
	for _, key := range keys {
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
	for c, keys := range told {
		c.tell(keys)
	}
}

// changed gives note who has noted a key, and forgets it. t.mu is held.
func (t *Table) changed(key string, note func(*Client, string)) {
	for c := range t.keys[key] {
		delete(c.keys, key)
		t.noted--
		t.bytes -= len(key)
		note(c, key)
	}
	delete(t.keys, key)
}

// forget takes back that a client has noted a key. t.mu is held.
func (t *Table) forget(key string, c *Client) {
	delete(c.keys, key)
	delete(t.keys[key], c)
	t.noted--
	t.bytes -= len(key)
	if len(t.keys[key]) == 0 {
		delete(t.keys, key)
	}
}

// Lost tells every client that may have cached anything that all of it may have changed.
func (t *Table) Lost() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.clients {
		if len(c.keys) > 0 || c.broadcast {
			clear(c.keys)
			c.tell(nil)
		}
	}
	clear(t.keys)
	t.noted, t.bytes = 0, 0
}

// Most is how many keys may be noted.
func (t *Table) Most() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.most
}

// SetMost changes that, and makes room.
func (t *Table) SetMost(most int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.most = most
	for t.noted > most || t.bytes > most*nameBytes {
		t.evict()
	}
}

// Counts are how much there is in a table.
type Counts struct{ Clients, Keys, Noted, Prefixes int }

// Counts tells how much there is.
func (t *Table) Counts() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Counts{len(t.clients), len(t.keys), t.noted, len(t.prefixes)}
}
