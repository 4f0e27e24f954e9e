package work

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/tests/workload"
)

// Expiring is keys that expire, each set once and read again and again, through any node.
type Expiring struct {
	w      *workload.World
	prefix string

	mu   sync.Mutex
	n    int
	keys map[string]*expiring
}

// expiring is one key, and what was seen of it.
type expiring struct {
	value string
	until time.Duration // since the world began: it is to be gone soon after
	gone  bool          // somebody has seen that
}

// NewExpiring makes the work on keys that begin with prefix.
func NewExpiring(w *workload.World, prefix string) *Expiring {
	return &Expiring{w: w, prefix: prefix, keys: map[string]*expiring{}}
}

// lateMax is how much later than it was told a key may go: the cluster's time stands still while nobody leads its clock.
const lateMax = 60 * time.Second

// Step sets a key, or looks at one.
func (x *Expiring) Step(c *Client) {
	x.mu.Lock()
	var key string
	if names := slices.Collect(maps.Keys(x.keys)); len(names) > 0 && c.Rng.IntN(4) > 0 {
		slices.Sort(names)
		key = names[c.Rng.IntN(len(names))]
	}
	x.mu.Unlock()
	if key != "" {
		x.look(c, key)
		return
	}
	x.set(c)
}

func (x *Expiring) set(c *Client) {
	x.mu.Lock()
	x.n++
	key, value := fmt.Sprint(x.prefix, x.n), fmt.Sprint("v", x.n)
	x.mu.Unlock()
	ttl := 500 + c.Rng.Int64N(4000)
	r, end := c.Target().Call("KSET", key, value, "NX", "PX", fmt.Sprint(ttl))
	if end != workload.Answered {
		c.Leave()
		return
	}
	if r.Nil() {
		x.w.Fail("expiry: %s is there, and was never set", key)
	}
	x.mu.Lock()
	x.keys[key] = &expiring{value: value, until: time.Since(x.w.Began) + time.Duration(ttl)*time.Millisecond}
	x.mu.Unlock()
	x.w.Count("keys that expire", 1)
}

// look reads a key. One that has gone must stay so.
func (x *Expiring) look(c *Client, key string) (there, ok bool) {
	x.mu.Lock()
	k := *x.keys[key]
	x.mu.Unlock()
	began := time.Since(x.w.Began)
	r, end := c.Target().Call("KGET", key)
	if end != workload.Answered {
		c.Leave()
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
		x.w.Fail("expiry: %s is there again, after it had expired", key)
	case began > k.until+lateMax:
		x.w.Fail("expiry: %s is there %v after its time", key, began-k.until)
	}
	return !r.Nil(), true
}

// Finish looks whether all are gone, when nobody else looks any more; it is to be called again while some are not.
func (x *Expiring) Finish(c *Client) error {
	for key, k := range x.keys {
		if k.gone {
			continue
		}
		if there, ok := x.look(c, key); there || !ok {
			return fmt.Errorf("expiry: %s has not expired", key)
		}
	}
	return nil
}

// Keys are those that were set, or may have been.
func (x *Expiring) Keys() (all []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range x.n {
		all = append(all, fmt.Sprint(x.prefix, i+1))
	}
	return all
}
