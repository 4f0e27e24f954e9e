package workload

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
)

// Leases grants leases, attaches keys and a lock to each, renews them, and revokes them or lets them
// run out. Readers read all names of a lease at once. The owners also compete for one lock, and go on
// writing under its token after they have lost it. It needs a Conn.
type Leases struct {
	w      *Workload
	prefix string

	mu     sync.Mutex
	all    []*checker.Lease
	holds  map[int64]checker.FencingHold // by lease
	writes []checker.FencedWrite
}

// leaseKeys is the number of keys per lease. They have no hash tag, so they spread over partitions.
const leaseKeys = 3

// NewLeases returns the lease workload. Its names are outside the prefix of w, which feeds follow.
func NewLeases(w *Workload) *Leases {
	return &Leases{w: w, prefix: "lease." + w.prefix, holds: map[int64]checker.FencingHold{}}
}

// Minimums returns what a run must have exercised.
func (x *Leases) Minimums() Counts {
	return Counts{"leases": 3, "lease reads": 10, "fenced writes": 1, "fenced writes refused": 1}
}

func (x *Leases) name(id int64, i int) string { return fmt.Sprint(x.prefix, id, ".", i) }

func (x *Leases) update(change func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	change()
}

// Step takes one lease through its life.
func (x *Leases) Step(c *Client) {
	began, ttl := x.w.Now(), time.Duration(400+c.Rng.IntN(1200))*time.Millisecond
	r, ok := c.call("LEASE", "GRANT", ttl.Milliseconds())
	if !ok {
		return
	}
	l := &checker.Lease{ID: r.Int, SafeUntil: began + ttl, Ended: history.Never, Names: leaseKeys + 1, Complete: true}
	for i := range l.Names {
		args := command("KSET", x.name(l.ID, i), "v", "LEASE", l.ID)
		if i == leaseKeys {
			args = command("LOCK", x.name(l.ID, i), "owner", 0, "LEASE", l.ID)
		}
		if r := x.attach(c, l, args); r == nil || r.Nil() {
			l.Complete = false
		}
	}
	x.update(func() { x.all = append(x.all, l) })
	x.w.Count("leases", 1)
	if r := x.attach(c, l, command("LOCK", x.prefix+"lock", l.ID, 0, "WAIT", 300, "LEASE", l.ID)); r != nil && !r.Nil() {
		x.update(func() { x.holds[l.ID] = checker.FencingHold{Token: op.Timestamp(r.Int), Granted: x.w.Now()} })
	}
	for range 1 + c.Rng.IntN(3) {
		x.renew(c, l, ttl)
		x.writeFenced(c, l)
		<-time.After(time.Duration(c.Rng.Int64N(int64(ttl / 4))))
	}
	x.end(c, l, ttl)
	x.writeFenced(c, l)
	x.attach(c, l, command("KSET", x.name(l.ID, 0), "v", "XX", "LEASE", l.ID))
	x.read(c, l)
}

// attach sends a command with the option LEASE. It returns nil unless the reply is a success.
func (x *Leases) attach(c *Client, l *checker.Lease, args []string) *wire.Reply {
	began := x.w.Now()
	replies, end := c.conn().send(args)
	if end == Acked && strings.HasPrefix(replies[0].Err(), fmt.Sprintf("ERR lease %d has ended", l.ID)) {
		x.ended(l)
		return nil
	}
	if !c.ok(end) || !c.ok(c.conn().classify(strings.Join(args, " "), replies[0])) {
		return nil
	}
	x.update(func() { l.LastUsed = began })
	return replies[0]
}

func (x *Leases) ended(l *checker.Lease) { x.update(func() { l.Ended = min(l.Ended, x.w.Now()) }) }

func (x *Leases) renew(c *Client, l *checker.Lease, ttl time.Duration) {
	began := x.w.Now()
	if r, ok := c.call("LEASE", "RENEW", l.ID); ok && r.Int == 1 {
		x.update(func() { l.SafeUntil, l.LastUsed = began+ttl, began })
	} else if ok {
		x.ended(l)
	}
}

// end revokes the lease, or writes under its token for a while as it runs out.
func (x *Leases) end(c *Client, l *checker.Lease, ttl time.Duration) {
	if c.Rng.IntN(2) == 0 {
		x.update(func() { l.SafeUntil = min(l.SafeUntil, x.w.Now()) })
		if _, ok := c.call("LEASE", "REVOKE", l.ID); ok {
			x.ended(l)
		}
		return
	}
	for until := x.w.Now() + 2*ttl; x.w.Now() < until && !x.hasEnded(c, l); {
		x.writeFenced(c, l)
		<-time.After(ttl / 8)
	}
}

func (x *Leases) hasEnded(c *Client, l *checker.Lease) bool {
	r, ok := c.call("LEASE", "INFO", l.ID)
	if ok && r.Nil() {
		x.ended(l)
	}
	return ok && r.Nil()
}

// writeFenced writes the fenced key if the lease has ever held the contended lock.
func (x *Leases) writeFenced(c *Client, l *checker.Lease) {
	var token op.Timestamp
	if x.update(func() { token = x.holds[l.ID].Token }); token == 0 {
		return
	}
	began := x.w.Now()
	if r, ok := c.call("KSET", x.prefix+"fenced", token, "IFHELD", x.prefix+"lock", token); ok && r.Nil() {
		x.w.Count("fenced writes refused", 1)
	} else if ok {
		x.update(func() {
			x.writes = append(x.writes, checker.FencedWrite{Token: token, Call: began, Rev: uint64(r.Int)})
		})
		x.w.Count("fenced writes", 1)
	}
}

// Read reads the names of a recent lease.
func (x *Leases) Read(c *Client) {
	var l *checker.Lease
	x.update(func() {
		if n := len(x.all); n > 0 {
			l = x.all[n-1-c.Rng.IntN(min(n, 4))]
		}
	})
	if l != nil {
		x.read(c, l)
	}
}

func (x *Leases) read(c *Client, l *checker.Lease) bool {
	commands := [][]string{{"LOCKINFO", x.name(l.ID, leaseKeys)}}
	for i := range leaseKeys {
		commands = append(commands, []string{"GET", x.name(l.ID, i)})
	}
	read := checker.LeaseRead{Call: x.w.Now()}
	replies, end := c.conn().exec(commands...)
	if !c.ok(end) {
		return false
	}
	read.Return = x.w.Now()
	for _, r := range replies {
		if !r.Nil() {
			read.Present++
		}
	}
	x.update(func() { l.Reads = append(l.Reads, read) })
	x.w.Count("lease reads", 1)
	return true
}

// Finish returns an error while a lease has not ended. It reads the names of each a last time.
func (x *Leases) Finish(c *Client) error {
	for _, l := range x.all {
		if !x.hasEnded(c, l) || !x.read(c, l) {
			return fmt.Errorf("lease %d has not ended", l.ID)
		}
	}
	return nil
}

// Check runs the checkers.
func (x *Leases) Check() []string {
	var leases []checker.Lease
	var holds []checker.FencingHold
	for _, l := range x.all {
		leases = append(leases, *l)
		if h, ok := x.holds[l.ID]; ok {
			h.Lost = l.Ended
			holds = append(holds, h)
		}
	}
	return append(checker.Leases(leases), checker.FencedWrites(holds, x.writes)...)
}
