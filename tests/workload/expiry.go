package workload

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Expiry sets keys with a TTL, once each, and reads them repeatedly. It needs a Conn.
type Expiry struct {
	w      *Workload
	prefix string

	mu   sync.Mutex
	n    int
	keys map[string]*expiring
}

type expiring struct {
	value string
	until time.Duration // latest time of expiry
	gone  bool          // a read found the key expired
}

// NewExpiry returns the key expiry workload.
func NewExpiry(w *Workload) *Expiry {
	return &Expiry{w: w, prefix: w.prefix + "e", keys: map[string]*expiring{}}
}

// lateMax bounds how late a key may expire. Cluster time stops while the TSO has no leader.
const lateMax = 60 * time.Second

// Step sets a new key or reads an existing one.
func (x *Expiry) Step(c *Client) {
	x.mu.Lock()
	var key string
	if names := slices.Collect(maps.Keys(x.keys)); len(names) > 0 && c.Rng.IntN(4) > 0 {
		slices.Sort(names)
		key = names[c.Rng.IntN(len(names))]
	}
	x.mu.Unlock()
	if key != "" {
		x.read(c, key)
		return
	}
	x.set(c)
}

func (x *Expiry) set(c *Client) {
	x.mu.Lock()
	x.n++
	key, value := fmt.Sprint(x.prefix, x.n), fmt.Sprint("v", x.n)
	x.mu.Unlock()
	ttl := 500 + c.Rng.Int64N(4000)
	r, ok := c.call("KSET", key, value, "NX", "PX", ttl)
	if !ok {
		return
	}
	if r.Nil() {
		x.w.Fail("expiry: %s exists but was never set", key)
	}
	x.mu.Lock()
	x.keys[key] = &expiring{value: value, until: x.w.Now() + time.Duration(ttl)*time.Millisecond}
	x.mu.Unlock()
	x.w.Count("expiring keys", 1)
}

// read reads a key and checks that it does not reappear after it expired.
func (x *Expiry) read(c *Client, key string) (there, ok bool) {
	x.mu.Lock()
	k := *x.keys[key]
	x.mu.Unlock()
	began := x.w.Now()
	r, ok := c.call("KGET", key)
	if !ok {
		return false, false
	}
	switch {
	case r.Nil():
		x.mu.Lock()
		x.keys[key].gone = true
		x.mu.Unlock()
	case r.Text != k.value:
		x.w.Fail("expiry: %s is %q, and was set to %q", key, r.Text, k.value)
	case k.gone:
		x.w.Fail("expiry: %s reappeared after it expired", key)
	case began > k.until+lateMax:
		x.w.Fail("expiry: %s still exists %v after its expiry", key, began-k.until)
	}
	return !r.Nil(), true
}

// Finish returns an error while any key has not expired.
func (x *Expiry) Finish(c *Client) error {
	for key, k := range x.keys {
		if k.gone {
			continue
		}
		if there, ok := x.read(c, key); there || !ok {
			return fmt.Errorf("expiry: %s has not expired", key)
		}
	}
	return nil
}

// Keys returns the keys that may have been set.
func (x *Expiry) Keys() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return numbered(x.prefix, x.n+1)[1:]
}
