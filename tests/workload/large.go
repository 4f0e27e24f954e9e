package workload

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// LargeValues replaces and reads values that the store keeps in chunks. A few keys take most of the writes, so value files become
// mostly garbage around the values of the others. It needs a Conn, and only one client may run it.
type LargeValues struct {
	w    *Workload
	keys []largeKey
	// writes numbers the values from 1.
	writes int
}

// largeKey has the numbers of the values that a key may hold. 0 stands for no value.
type largeKey struct {
	name  string
	acked int
	// unknown holds the writes that may take effect at any time.
	unknown []int
}

// NewLargeValues returns the workload. Its keys are outside the workload's prefix, so that the change feeds stay small.
func NewLargeValues(w *Workload) *LargeValues {
	l := &LargeValues{w: w}
	for _, name := range numbered("large."+w.prefix, 32) {
		l.keys = append(l.keys, largeKey{name: name})
	}
	return l
}

// largeValue returns the value with a number. Most have 1 to 20 kB, and a few have two chunks.
func largeValue(n int) string {
	if n == 0 {
		return ""
	}
	size := 1100 + n*7919%19_000
	if n%200 == 0 {
		size = 600_000
	}
	var b strings.Builder
	for b.Len() < size {
		fmt.Fprintf(&b, "%d@%d ", n, b.Len())
	}
	return b.String()
}

// Step writes one key and reads another.
func (l *LargeValues) Step(c *Client) {
	k := &l.keys[c.Rng.IntN(1+c.Rng.IntN(len(l.keys)))]
	l.writes++
	args := command("KSET", k.name, largeValue(l.writes))
	if c.Rng.IntN(2) == 0 { // The value becomes garbage as soon as it is replaced.
		args = append(args, "NOREV")
	}
	_, end := c.conn().Call(args...)
	if c.ok(end) {
		k.acked = l.writes
	} else if end == Unknown {
		k.unknown = append(k.unknown, l.writes)
	}
	l.read(c, &l.keys[c.Rng.IntN(len(l.keys))])
}

// read checks a key, and reports whether the node has answered.
func (l *LargeValues) read(c *Client, k *largeKey) bool {
	r, ok := c.call("GET", k.name)
	if ok && !k.mayHold(r.Text) {
		l.w.Fail("%s has %d bytes that begin with %.30q, want value %d or one of %v", k.name, len(r.Text), r.Text, k.acked, k.unknown)
	}
	if ok && r.Text != "" {
		l.w.Count("large values read", 1)
	}
	return ok
}

func (k *largeKey) mayHold(value string) bool {
	number, _, _ := strings.Cut(value, "@")
	n, _ := strconv.Atoi(number) // 0 for anything else, whose value is empty
	return value == largeValue(n) && (n == k.acked || slices.Contains(k.unknown, n))
}

// Finish reads all keys.
func (l *LargeValues) Finish(c *Client) error {
	for i := range l.keys {
		if !l.read(c, &l.keys[i]) {
			return errors.New("cannot read the large values")
		}
	}
	return nil
}
