package work

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// Cache is one client that keeps what it has read, and lets go of it when the server says that it may have changed (CLIENT TRACKING).
type Cache struct {
	w     *workload.World
	keys  []string
	addrs []string
	rng   *rand.Rand

	mu      sync.Mutex
	at      int
	conn    *wire.Conn
	kept    map[string]Kept
	session int
	uses    []Read
	last    time.Duration // when the node last answered
	steady  time.Duration // since when it has done so without a gap
}

// Kept is what a client has read of a key, and not heard anything about since.
type Kept struct {
	Node string
	Rev  uint64 // 0: it was not there
	Text string
	Read time.Duration
}

// What is kept of a key is wrong for 3.25 seconds at most after a change of it was acknowledged. A node that stands still tells nothing, so
// that is asked only of one that has answered all the time, and with room for a busy machine.
const (
	toldWithin = 5 * time.Second
	gapMax     = time.Second
)

// NewCache makes a client that reads keys which others write.
func NewCache(w *workload.World, keys, addrs []string, rng *rand.Rand) *Cache {
	return &Cache{w: w, keys: keys, addrs: addrs, rng: rng, at: rng.IntN(len(addrs)), kept: map[string]Kept{}}
}

// cacheTimeout is how long it waits for a reply.
const cacheTimeout = 8 * time.Second

// Step reads what it does not have, or hears what there is to hear.
func (c *Cache) Step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil && c.rng.IntN(200) == 0 {
		c.leave()
	}
	key := c.keys[c.rng.IntN(len(c.keys))]
	if err := c.read(key); err != nil {
		c.leave()
	}
}

func (c *Cache) read(key string) error {
	if c.conn == nil {
		if err := c.connect(); err != nil {
			return err
		}
	}
	began := time.Since(c.w.Began)
	if _, have := c.kept[key]; have {
		_, err := c.do("PING")
		if k, still := c.kept[key]; err == nil && still {
			c.use(key, k, began)
		}
		return err
	}
	r, err := c.do("KGET", key, "META")
	if err != nil {
		return err
	}
	k := Kept{Node: c.addrs[c.at], Read: began}
	if !r.Nil() {
		k.Rev, k.Text = uint64(r.Field("revision").Int), r.Field("value").Text
	}
	c.kept[key] = k
	return nil
}

// use notes that something kept was used, where it must be right.
func (c *Cache) use(key string, k Kept, at time.Duration) {
	c.w.Count("reads of a cache", 1)
	if at-c.steady > toldWithin {
		c.uses = append(c.uses, Read{Session: c.session, Key: key, Call: at, Return: at, Found: k.Rev > 0, Rev: k.Rev, Value: k.Text})
	}
}

// Verdict judges what was used, by what others did and by the versions that the keys have in the end.
func (c *Cache) Verdict(events []*history.Event, versions map[string][]op.Item) (found []string) {
	c.w.Count("reads of a cache that must be right", len(c.uses))
	for _, f := range Stale(c.uses, events, versions, toldWithin) {
		found = append(found, "cache: "+f)
	}
	return found
}

// leave drops all, as a client must that has lost its connection, and goes on at another node.
func (c *Cache) leave() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
	clear(c.kept)
	c.at = c.rng.IntN(len(c.addrs))
}

func (c *Cache) connect() error {
	conn, err := wire.Dial(c.addrs[c.at], time.Second)
	if err != nil {
		return err
	}
	c.conn = conn.WithTimeout(cacheTimeout)
	c.session++
	c.last = time.Since(c.w.Began)
	c.steady = c.last
	for _, command := range [][]string{{"HELLO", "3"}, {"CLIENT", "TRACKING", "ON"}} {
		if _, err := c.do(command...); err != nil {
			return err
		}
	}
	return nil
}

// do has a command done, and hears what was said before its reply.
func (c *Cache) do(args ...string) (*wire.Reply, error) {
	if err := c.conn.Send(args); err != nil {
		return nil, err
	}
	for {
		r, err := c.conn.Receive()
		switch {
		case err != nil:
			return nil, err
		case r.Kind == '>':
			c.hear(r)
		case r.Err() != "":
			return nil, errors.New(r.Err())
		}
		now := time.Since(c.w.Began)
		if now-c.last > gapMax {
			c.steady = now
		}
		c.last = now
		if r.Kind != '>' {
			return r, nil
		}
	}
}

func (c *Cache) hear(push *wire.Reply) {
	if len(push.Parts) != 2 || push.Parts[0].Text != "invalidate" {
		return
	}
	c.w.Count("invalidations", 1)
	if push.Parts[1].Nil() {
		clear(c.kept)
	}
	for _, key := range push.Parts[1].Parts {
		delete(c.kept, key.Text)
	}
}

// Finish hears what there is to hear, when nobody writes any more, and tells what it still keeps that is not so. It is to be called again
// for a while then: what it is told may be late.
func (c *Cache) Finish(versions map[string][]op.Item) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return nil
	}
	if _, err := c.do("PING"); err != nil {
		c.leave()
		return nil
	}
	if wrong := Wrong(c.kept, versions); len(wrong) > 0 {
		return &NotTold{wrong}
	}
	c.w.Count("caches that are right", 1)
	return nil
}

// NotTold is the error of a client that keeps what is not so any more.
type NotTold struct{ Keys []string }

func (e *NotTold) Error() string {
	return fmt.Sprintf("cache: a client was not told of what has changed: %v", e.Keys)
}

// Close ends the client.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leave()
}

// Wrong is what is kept of keys that have changed since.
func Wrong(kept map[string]Kept, versions map[string][]op.Item) (wrong []string) {
	for key, k := range kept {
		var last op.Item
		for _, v := range versions[key] {
			if v.Rev > last.Rev {
				last = v
			}
		}
		now := last.Rev
		if last.Deleted {
			now = 0
		}
		if k.Rev != now {
			wrong = append(wrong, fmt.Sprintf("%s: %+v, and now it is at revision %d", key, k, now))
		}
	}
	slices.Sort(wrong)
	return wrong
}
