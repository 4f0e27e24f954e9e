package workload

import (
	"errors"
	"fmt"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// Cache is a client that caches the mixed workload's keys and relies on CLIENT TRACKING to
// invalidate them. It is not safe for concurrent use.
type Cache struct {
	w       *Workload
	addrs   []string
	conn    *wire.Conn
	session int
	entries map[string]checker.Read
	hits    []checker.Read // cache hits that must be fresh
	last    time.Duration  // time of the node's last message
	steady  time.Duration  // start of the current period without a gap in the node's messages
}

// A cache entry may be outdated for at most 3.25 seconds after a change was acknowledged;
// invalidateMax adds a margin for a busy machine. A paused node sends no invalidations, so the
// bound applies only if the node has been responding with no gap longer than gapMax.
const (
	invalidateMax = 5 * time.Second
	gapMax        = time.Second
)

// NewCache returns a cache that connects to one of addrs at a time.
func NewCache(w *Workload, addrs []string) *Cache {
	return &Cache{w: w, addrs: addrs, entries: map[string]checker.Read{}}
}

// Step reads a key through the cache. It uses client only as a source of randomness.
func (c *Cache) Step(client *Client) {
	if client.Rng.IntN(200) == 0 {
		c.Close()
	}
	if c.conn == nil && c.connect(string(client.Pick(c.addrs))) != nil || c.read(string(client.Pick(c.w.Keys()))) != nil {
		c.Close()
	}
}

func (c *Cache) read(key string) error {
	began := c.w.Now()
	if _, cached := c.entries[key]; !cached {
		r, err := c.do("KGET", key, "META")
		if err == nil {
			c.entries[key] = staleRead(c.session, key, began, r)
		}
		return err
	}
	if _, err := c.do("PING"); err != nil { // receives the pending invalidations
		return err
	}
	if hit, cached := c.entries[key]; cached {
		c.w.Count("cache hits", 1)
		if hit.Call = began; began-c.steady > invalidateMax {
			c.hits = append(c.hits, hit)
		}
	}
	return nil
}

// Check returns the cache hits that were too stale.
func (c *Cache) Check(versions map[string][]op.Item) (found []string) {
	c.w.Count("cache hits checked", len(c.hits))
	for _, f := range checker.Stale(c.hits, c.w.Events(), versions, invalidateMax) {
		found = append(found, "cache: "+f)
	}
	return found
}

// Close disconnects and empties the cache, as a client must after losing its connection.
func (c *Cache) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
	clear(c.entries)
}

func (c *Cache) connect(addr string) error {
	conn, err := wire.Dial(addr, time.Second)
	if err != nil {
		return err
	}
	c.conn = conn.WithTimeout(callTimeout)
	c.session++
	c.last = c.w.Now()
	c.steady = c.last
	for _, command := range [][]string{{"HELLO", "3"}, {"CLIENT", "TRACKING", "ON"}} {
		if _, err := c.do(command...); err != nil {
			return err
		}
	}
	return nil
}

// do runs a command and applies the invalidations that precede its reply.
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
			c.invalidate(r)
		case r.Err() != "":
			return nil, errors.New(r.Err())
		}
		now := c.w.Now()
		if now-c.last > gapMax {
			c.steady = now
		}
		c.last = now
		if r.Kind != '>' {
			return r, nil
		}
	}
}

func (c *Cache) invalidate(push *wire.Reply) {
	if len(push.Parts) != 2 || push.Parts[0].Text != "invalidate" {
		return
	}
	c.w.Count("invalidations", 1)
	if push.Parts[1].Nil() {
		clear(c.entries)
	}
	for _, key := range push.Parts[1].Parts {
		delete(c.entries, key.Text)
	}
}

// ErrOutdated is wrapped by the error of a cache that has not received an invalidation.
var ErrOutdated = errors.New("cache: entries were not invalidated")

// Finish receives the pending invalidations and compares the cache with the final versions.
func (c *Cache) Finish(versions map[string][]op.Item) error {
	if c.conn == nil {
		return nil
	}
	if _, err := c.do("PING"); err != nil {
		c.Close()
		return nil
	}
	if outdated := checker.Outdated(c.entries, versions); len(outdated) > 0 {
		return fmt.Errorf("%w: %v", ErrOutdated, outdated)
	}
	c.w.Count("caches up to date", 1)
	return nil
}
