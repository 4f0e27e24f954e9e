package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// Guards sends writes with IFHELD, LOCKASSERT, LEASE and HOLDER before, during and after each kind of change that makes
// them false. The names spread over all partitions, so most of these writes use guards. It needs a Conn.
type Guards struct {
	w     *Workload
	since op.Timestamp

	mu      sync.Mutex
	tenures []*tenure
	next    int // index into guardEndings
	history checker.GuardHistory
}

// tenure is a hold and a lease on which writes depend. The hold may be attached to the lease. It is immutable.
type tenure struct {
	lock, owner  string
	token, lease int64
	// bare is set if no name is attached to the lease. Its end then deletes only its record.
	bare bool
}

const (
	// guardPrefix begins the names whose versions the checker gets.
	guardPrefix = "guards."
	// longMilli is a TTL that no run outlasts, and briefMilli one that ends within a step.
	longMilli, briefMilli = 3_600_000, 250
	// tenureKeys is the number of keys that are attached to a lease again and again.
	tenureKeys = 4
)

// NewGuards returns the workload. A snapshot hold must protect the history after from.
func NewGuards(w *Workload, from op.Timestamp) *Guards {
	return &Guards{w: w, since: from, history: checker.GuardHistory{Leases: map[int64]*checker.GuardedLease{}}}
}

// Minimums returns what a run must have exercised.
func (x *Guards) Minimums() Counts {
	least := Counts{}
	for _, e := range guardEndings {
		least["ended by "+e.name] = 1
	}
	for _, kind := range guardedWrites {
		least[kind.name+" done"], least[kind.name+" refused"] = 3, 3
	}
	return least
}

func (x *Guards) update(change func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	change()
}

// Step takes one tenure through its life. It writes through one node, which therefore knows the preconditions, while a
// second connection ends the tenure.
func (x *Guards) Step(c *Client) {
	var e guardEnding
	x.update(func() { e, x.next = guardEndings[x.next], (x.next+1)%len(guardEndings) })
	t := x.begin(c, e)
	if t == nil {
		return
	}
	x.update(func() { x.tenures = append(x.tenures, t) })
	x.writeEach(c, t)
	var during, after []func()
	if e.ofLease && !t.bare {
		stale := x.leaveAttachments(c, t)
		during, after = stale[:len(stale)/2], stale[len(stale)/2:]
	}
	ended := make(chan struct{})
	ender := c.fork()
	go func() {
		defer close(ended)
		defer ender.Close()
		if e.do(x, ender, t) {
			x.w.Count("ended by "+e.name, 1)
		}
	}()
	for i := 0; !e.quiet && !isClosed(ended); i++ {
		switch {
		case i < len(during):
			during[i]()
		case t.bare:
			x.write(c, t, unlockAsHolder)
		default:
			x.write(c, t, guardedWrites[c.Rng.IntN(len(guardedWrites))])
		}
		<-time.After(time.Duration(1+c.Rng.IntN(2+i)) * time.Millisecond)
	}
	<-ended
	for _, write := range after {
		write()
	}
	x.writeEach(c, t)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// fork returns another client with a connection to a random node.
func (c *Client) fork() *Client {
	t := c.targets[c.Rng.IntN(len(c.targets))].(*Conn)
	return c.w.NewClient(&Conn{Dial: t.Dial, w: c.w, name: t.name})
}

// begin grants a lease and acquires a new lock. It returns nil after a failure.
func (x *Guards) begin(c *Client, e guardEnding) *tenure {
	t := &tenure{lock: string(c.Unique(guardPrefix + "fence")), owner: "owner", bare: e.bare}
	holdMilli, leaseMilli := longMilli, longMilli
	if e.expires && e.ofLease {
		leaseMilli = 2 * briefMilli
	} else if e.expires {
		holdMilli = briefMilli
	}
	r, ok := c.call("LEASE", "GRANT", leaseMilli)
	if !ok {
		return nil
	}
	t.lease = r.Int
	x.update(func() { x.history.Leases[t.lease] = new(checker.GuardedLease) })
	acquire := command("LOCK", t.lock, t.owner, holdMilli)
	if e.ofLease && !t.bare {
		acquire = command("LOCK", t.lock, t.owner, 0, "LEASE", t.lease)
	}
	if e.shared {
		c.call("LOCK", t.lock, "other", longMilli, "SHARED")
		acquire = append(acquire, "SHARED")
	}
	if r, _ = attempt(c, acquire); r == nil {
		return nil
	}
	t.token = r.Int
	return t
}

// leaveAttachments makes the node know attachments of keys and holds that are not attached. For each of them, it returns
// a function that attaches the name, which then depends on a guard alone.
func (x *Guards) leaveAttachments(c *Client, t *tenure) (attach []func()) {
	for i := range tenureKeys {
		x.attachKey(c, t, i)
		c.call("DEL", t.key(i))
		attach = append(attach, func() { x.attachKey(c, t, i) })
	}
	for _, options := range [][]string{nil, {"WAIT", "100"}} {
		w := newGuardedWrite(c)
		w.Effect, w.Lease, w.HasHolder = checker.GrantsHold, t.lease, true
		acquire := command("LOCK", w.Name, w.ID, 0, "LEASE", t.lease, "HOLDER", 0)
		c.call("LOCK", w.Name, "earlier", longMilli)
		if _, end := attempt(c, acquire); end == Rejected {
			c.call("UNLOCK", w.Name, "earlier")
			attach = append(attach, func() { x.send(c, "LOCK HOLDER", w, append(acquire, options...)) })
		}
	}
	c.Rng.Shuffle(len(attach), func(i, k int) { attach[i], attach[k] = attach[k], attach[i] })
	return attach
}

// Write sends one write under a recent tenure of any client, or under an old one.
func (x *Guards) Write(c *Client) {
	var tenures []*tenure
	x.update(func() { tenures = x.tenures })
	if c.Rng.IntN(5) > 0 {
		tenures = tenures[max(len(tenures)-6, 0):]
	}
	if len(tenures) > 0 {
		x.write(c, tenures[c.Rng.IntN(len(tenures))], guardedWrites[c.Rng.IntN(len(guardedWrites))])
	}
}

// Outlast tests the memory of the oracle. It writes under some new tenures, calls before, ends the tenures, calls after,
// and writes under them again. No write in between makes the node forget what it knows about them.
func (x *Guards) Outlast(c *Client, before, after func() error) error {
	var tenures []*tenure
	for range 3 {
		if t := x.begin(c, guardEnding{ofLease: true}); t != nil {
			x.writeEach(c, t)
			tenures = append(tenures, t)
		}
	}
	node := c.current
	if err := before(); err != nil {
		return err
	}
	for _, t := range tenures {
		c.call("LEASE", "REVOKE", t.lease)
	}
	if err := after(); err != nil {
		return err
	}
	c.current = node
	for _, t := range tenures {
		x.writeEach(c, t)
	}
	return nil
}

// attempt sends commands, of which the last has the outcome. It returns that reply, unless the request has failed or was
// refused. The outcome of a refusal is Rejected.
func attempt(c *Client, commands ...[]string) (*wire.Reply, Outcome) {
	replies, end := c.conn().send(commands...)
	if !c.ok(end) {
		return nil, end
	}
	r := replies[len(replies)-1]
	if r.Nil() || isFalsePrecondition(r.Err()) {
		return nil, Rejected
	}
	if end = c.conn().classify(fmt.Sprint(commands), r); !c.ok(end) {
		return nil, end
	}
	return r, Acked
}

func isFalsePrecondition(err string) bool {
	ofLease := strings.Contains(err, "has ended or does not exist") || strings.Contains(err, "has another holder")
	return strings.HasPrefix(err, "NOTHELD ") || strings.HasPrefix(err, "ERR lease ") && ofLease
}

// Finish ends all leases, and reads the timestamps of their ends and the versions of all names.
func (x *Guards) Finish(c *Client, ask Ask) error {
	h := &x.history
	for id, l := range h.Leases {
		if l.Ended != 0 {
			continue
		}
		if _, ok := c.call("LEASE", "REVOKE", id); !ok {
			return fmt.Errorf("LEASE REVOKE %d was not acknowledged", id)
		}
		record, err := ask(&op.Version{Name: op.LeaseID(id).Name()})
		if err != nil {
			return err
		}
		if record.Found || record.TS == 0 {
			return fmt.Errorf("the last version of lease %d is not a deletion: %+v", id, record)
		}
		l.Ended = int64(record.TS)
	}
	keys, keysErr := x.changes(c)
	locks, locksErr := x.changes(c, "LOCKS")
	h.Keys, h.Locks = map[string][]checker.KeyVersion{}, map[string][]checker.LockVersion{}
	for _, change := range keys {
		key, value := change.Field("key").Text, change.Field("value")
		h.Keys[key] = append(h.Keys[key], checker.KeyVersion{TS: change.Field("timestamp").Int, Value: value.Text, Deleted: value.Nil()})
	}
	for _, change := range locks {
		lock := change.Field("key").Text
		h.Locks[lock] = append(h.Locks[lock], lockVersion(change))
	}
	return errors.Join(keysErr, locksErr)
}

// changes returns all entries of KCHANGES with META and further options.
func (x *Guards) changes(c *Client, options ...any) (all []*wire.Reply, err error) {
	for since := x.since; ; {
		page, ok := c.call(slices.Concat([]any{"KCHANGES", guardPrefix, "SINCE", since, "META"}, options)...)
		if !ok {
			return nil, errors.New("KCHANGES was not acknowledged")
		}
		if len(page.Parts[1].Parts) == 0 {
			return all, nil
		}
		all, since = append(all, page.Parts[1].Parts...), op.Timestamp(page.Parts[0].Int)
	}
}

// Check runs the checker, after Finish.
func (x *Guards) Check() []string { return checker.Guards(&x.history) }
