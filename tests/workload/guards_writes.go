package workload

import (
	"fmt"
	"time"

	"kahuna/tests/checker"
)

// guardedWrite is a kind of write of the workload Guards.
type guardedWrite struct {
	name     string
	attaches bool
	// prepare fills in the write, which has a unique Name and ID, and returns its commands. It returns nil after a failure.
	prepare func(x *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string
}

var guardedWrites = []guardedWrite{
	{"KSET IFHELD", false, func(_ *Guards, _ *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		w.Lock, w.Token = t.lock, t.token
		return [][]string{command("KSET", w.Name, w.ID, "IFHELD", t.lock, t.token)}
	}},
	{"KDEL IFHELD", false, func(_ *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		if _, ok := c.call("SET", w.Name, "v"); !ok {
			return nil
		}
		w.Effect, w.Lock, w.Token = checker.DeletesKey, t.lock, t.token
		return [][]string{command("KDEL", w.Name, "IFHELD", t.lock, t.token)}
	}},
	{"LOCKASSERT", false, func(_ *Guards, _ *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		w.Lock, w.Token = t.lock, t.token
		return [][]string{{"MULTI"}, command("LOCKASSERT", t.lock, t.token), {"SET", w.Name, w.ID}, {"EXEC"}}
	}},
	{"KSET LEASE", true, func(_ *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		w.Name, w.Lease = t.key(c.Rng.IntN(tenureKeys)), t.lease
		set := command("KSET", w.Name, w.ID, "LEASE", t.lease)
		if c.Rng.IntN(4) == 0 {
			w.Lock, w.Token = t.lock, t.token
			set = append(set, command("IFHELD", t.lock, t.token)...)
		}
		return [][]string{set}
	}},
	{"LOCK HOLDER", true, func(x *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		w.Effect = checker.GrantsHold
		x.drawHolder(c, t, w)
		return [][]string{command("LOCK", w.Name, w.ID, 0, "LEASE", t.lease, "HOLDER", w.Holder)}
	}},
	{"LOCK WAIT", true, func(x *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string {
		w.Effect = checker.GrantsHold
		x.drawHolder(c, t, w)
		c.call("LOCK", w.Name, "earlier", 10+c.Rng.IntN(40))
		return [][]string{command("LOCK", w.Name, w.ID, 0, "WAIT", 2000, "LEASE", t.lease, "HOLDER", w.Holder)}
	}},
	unlockAsHolder,
}

var unlockAsHolder = guardedWrite{"UNLOCK HOLDER", false, func(x *Guards, c *Client, t *tenure, w *checker.GuardedWrite) [][]string {
	if _, ok := c.call("LOCK", w.Name, w.ID, longMilli); !ok {
		return nil
	}
	w.Effect = checker.ReleasesHold
	x.drawHolder(c, t, w)
	return [][]string{command("UNLOCK", w.Name, w.ID, "LEASE", t.lease, "HOLDER", w.Holder)}
}}

func (t *tenure) key(i int) string { return fmt.Sprint(t.lock, ".key", i) }

// drawHolder gives a write the lease of a tenure, and its first holder or a later one.
func (x *Guards) drawHolder(c *Client, t *tenure, w *checker.GuardedWrite) {
	w.Lease, w.HasHolder = t.lease, true
	x.update(func() {
		if holders := x.history.Leases[t.lease].Holders; len(holders) > 0 && c.Rng.IntN(3) == 0 {
			w.Holder = holders[c.Rng.IntN(len(holders))]
		}
	})
}

// writeEach sends one write of each kind, in random order.
func (x *Guards) writeEach(c *Client, t *tenure) {
	for _, i := range c.Rng.Perm(len(guardedWrites)) {
		x.write(c, t, guardedWrites[i])
	}
}

func (x *Guards) write(c *Client, t *tenure, kind guardedWrite) {
	if t.bare && kind.attaches {
		return
	}
	w := newGuardedWrite(c)
	if commands := kind.prepare(x, c, t, w); commands != nil {
		x.send(c, kind.name, w, commands...)
	}
}

func newGuardedWrite(c *Client) *checker.GuardedWrite {
	return &checker.GuardedWrite{Name: string(c.Unique(guardPrefix + "name")), ID: string(c.Unique("write"))}
}

func (x *Guards) attachKey(c *Client, t *tenure, i int) {
	w := &checker.GuardedWrite{Name: t.key(i), ID: string(c.Unique("write")), Lease: t.lease}
	x.send(c, "KSET LEASE", w, command("KSET", w.Name, w.ID, "LEASE", t.lease))
}

// send sends a write and records it.
func (x *Guards) send(c *Client, kind string, w *checker.GuardedWrite, commands ...[]string) {
	node, call := c.target().Name(), x.w.Now()
	r, end := attempt(c, commands...)
	removes := w.Effect == checker.DeletesKey || w.Effect == checker.ReleasesHold
	if end == Acked && removes && r.Int == 0 {
		end = Rejected
	}
	w.Text = fmt.Sprintf("%s, %v to %v: %v", node, call.Round(time.Microsecond), x.w.Now().Round(time.Microsecond), commands)
	w.Done, w.Refused = end == Acked, end == Rejected
	if w.Done {
		x.w.countAck(node, kind+" done")
	} else if w.Refused {
		x.w.Count(kind+" refused", 1)
	}
	x.update(func() { x.history.Writes = append(x.history.Writes, w) })
}
