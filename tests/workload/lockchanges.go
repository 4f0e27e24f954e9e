package workload

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// LockChanges uses a few locks with every option, and records each request. The clients share their
// owners, so an owner acquires a lock many times and on several connections at once. Finish reads
// every version of the locks, which Check compares with the requests. It needs Conns to several nodes.
type LockChanges struct {
	w      *Workload
	prefix string

	mu       sync.Mutex
	requests []checker.LockRequest
	clock    []checker.Range

	// Only Finish and Check use the remaining fields.
	since     op.Timestamp // the position in the change feed
	versions  map[string][]checker.LockVersion
	settledAt time.Time
}

const (
	// ownerPeriod is how long the clients use one set of owners. An uncertain request explains some later
	// changes of its owner's hold for ever, so the checker needs new owners.
	ownerPeriod = 3 * time.Second
	// leaseMilli is the length of a lease on a contended lock. Late requests must often find it alive.
	leaseMilli = 6000
	// lastingMilli is a TTL that outlasts the run.
	lastingMilli = 3_600_000
	// settleMax is how long a healed cluster may take to release a grant that no client has received.
	settleMax = 20 * time.Second
)

// NewLockChanges returns the workload. A snapshot hold must protect the history after from. Its names
// are outside the prefix of w, which feeds follow.
func NewLockChanges(w *Workload, from op.Timestamp) *LockChanges {
	return &LockChanges{w: w, prefix: "changes." + w.prefix, since: from, versions: map[string][]checker.LockVersion{}}
}

// lockRun is one client's use of one lock.
type lockRun struct {
	*LockChanges
	c           *Client
	lock, owner string
	modes       []string // the modes in which the lock is used
	lease       int64    // 0 until a request needs one
}

// Step acquires a lock, changes the hold a few times and ends it, or gives up a wait.
func (x *LockChanges) Step(c *Client) {
	k := c.Rng.IntN(4)
	r := &lockRun{LockChanges: x, c: c, lock: fmt.Sprint(x.prefix, k), modes: []string{"exclusive", "shared"},
		owner: fmt.Sprint("o", int(x.w.Now()/ownerPeriod), ".", c.Rng.IntN(4))}
	if k == 0 {
		r.modes = []string{"permits"}
	}
	switch c.Rng.IntN(10) {
	case 0:
		q, _ := r.giveUp(r.newLock(0), nil)
		r.record(q)
	case 1:
		x.Abandon(c, nil)
	default:
		r.use()
	}
}

// Uncontended acquires a new lock and releases it. Its wait outlasts the switch to a relay, and a late
// copy finds the lock free.
func (x *LockChanges) Uncontended(c *Client) {
	r := &lockRun{LockChanges: x, c: c, lock: string(c.Unique(x.prefix + "free")), owner: "o"}
	r.send(checker.LockRequest{Command: checker.Lock, Mode: "exclusive", Waits: true, TTLMilli: r.ttl()}, "WAIT", 7000)
	r.send(checker.LockRequest{Command: checker.Unlock})
}

func (r *lockRun) oneIn(n int) bool { return r.c.Rng.IntN(n) == 0 }

// ttl returns a random TTL, by which the checker tells an owner's requests apart.
func (r *lockRun) ttl() int64 { return 200 + r.c.Rng.Int64N(1000) }

func (r *lockRun) pause() { time.Sleep(time.Duration(r.c.Rng.IntN(100)) * time.Millisecond) }

func (r *lockRun) use() {
	last := r.acquire(0)
	for token := last.Granted; token != 0 && r.oneIn(2); token = last.Granted {
		r.pause()
		if r.oneIn(3) {
			last = r.send(checker.LockRequest{Command: checker.LockExtend, TTLMilli: r.ttl(), Token: token * r.c.Rng.Int64N(2)})
		} else {
			last = r.acquire(token)
		}
	}
	r.pause()
	switch {
	case r.lease != 0 && r.oneIn(3):
		r.revoke()
	case r.lease == 0 && r.oneIn(10): // The hold expires.
	case last.Outcome != checker.Refused || r.oneIn(2):
		r.send(checker.LockRequest{Command: checker.Unlock, Token: last.Granted * r.c.Rng.Int64N(2)})
	}
}

// newLock returns a LOCK with random options. token is that of the owner's hold, or 0.
func (r *lockRun) newLock(token int64) checker.LockRequest {
	q := checker.LockRequest{Command: checker.Lock, Mode: r.modes[r.c.Rng.IntN(len(r.modes))], Waits: !r.oneIn(5), TTLMilli: r.ttl()}
	if r.oneIn(4) {
		q.Replace, q.Token = true, token
	}
	if r.oneIn(3) && r.grantLease(leaseMilli) {
		q.Lease, q.TTLMilli = r.lease, 0
		if r.oneIn(2) {
			q.Holder = "0"
		}
	}
	return q
}

// grantLease reports whether the run has a lease. It grants one near the lock, or in any partition.
func (r *lockRun) grantLease(milli int) bool {
	if r.lease != 0 {
		return true
	}
	near := r.lock
	if r.oneIn(2) {
		near = string(r.c.Unique("near"))
	}
	if reply, ok := r.c.call("LEASE", "GRANT", milli, "NEAR", near); ok {
		r.lease = reply.Int
	}
	return r.lease != 0
}

// acquire sends a LOCK, or several if it waits in slices, and returns the last.
func (r *lockRun) acquire(token int64) checker.LockRequest {
	q, began := r.newLock(token), r.w.Now()
	switch {
	case !q.Waits:
		return r.send(q)
	case r.oneIn(2):
		return r.send(q, "WAIT", 1+r.c.Rng.IntN(1500))
	}
	last := r.send(q, "WAIT", 1+r.c.Rng.IntN(200), "KEEP")
	for last.Outcome != checker.Done && !r.oneIn(6) {
		if r.oneIn(2) {
			r.c.switchNode()
		}
		last = r.send(q, "WAIT", 1+r.c.Rng.IntN(400), "WAITED", (r.w.Now() - began).Milliseconds(), "KEEP")
		r.w.Count("lock slices", 1)
	}
	return last
}

// revoke revokes the lease, which it may first adopt.
func (r *lockRun) revoke() {
	holder := "0"
	if r.oneIn(2) {
		if reply, ok := r.c.call("LEASE", "ADOPT", r.lease); ok && !reply.Nil() {
			r.w.Count("leases adopted", 1)
			r.sendAsPreviousHolder()
			holder = fmt.Sprint(reply.Field("holder").Int)
			r.c.call("LEASE", "RENEW", r.lease, "HOLDER", holder)
		}
	}
	r.send(checker.LockRequest{Command: checker.LeaseRevoke, Lease: r.lease, Holder: holder})
}

// sendAsPreviousHolder sends a request of the holder that has granted the lease, which must change nothing.
func (r *lockRun) sendAsPreviousHolder() {
	q := checker.LockRequest{Command: checker.LeaseRevoke, Lease: r.lease, Holder: "0"}
	switch {
	case r.oneIn(2):
		q = r.send(q)
	case r.oneIn(2):
		q.Command = checker.Unlock
		q = r.send(q)
	default:
		q.Command, q.Mode, q.Waits = checker.Lock, r.modes[0], true
		q = r.send(q, "WAIT", 100)
	}
	if q.Outcome == checker.Done {
		r.w.Fail("%s: %s has succeeded after LEASE ADOPT", q.Node, q.Text)
	}
}

// Abandon gives up a wait for a new lock, whose hold would last. Another owner holds the lock meanwhile. If
// beforeClose is not nil, it gets the lock and the waiter's node just before the client closes the connection.
func (x *LockChanges) Abandon(c *Client, beforeClose func(lock, node string)) {
	r := &lockRun{LockChanges: x, c: c, lock: string(c.Unique(x.prefix + "abandoned")), owner: "waiter"}
	blocker := *r
	blocker.owner = "blocker"
	q := checker.LockRequest{Command: checker.Lock, Mode: "exclusive", TTLMilli: lastingMilli}
	if blocker.send(q).Outcome != checker.Done {
		return
	}
	if !r.oneIn(3) && r.grantLease(lastingMilli) {
		q.Lease, q.TTLMilli = r.lease, 0
	}
	q, shown := r.giveUp(q, beforeClose)
	q.Abandoned = shown
	if shown {
		r.w.Count("waits abandoned", 1)
	}
	r.record(q)
	blocker.unlock()
}

// giveUp starts a wait, closes its connection, and sends UNLOCK through another node. It returns the
// request, and whether LOCKQUEUE has shown a waiter and the UNLOCK has had its reply.
func (r *lockRun) giveUp(q checker.LockRequest, beforeClose func(lock, node string)) (_ checker.LockRequest, shown bool) {
	node := r.c.conn()
	waiting := &Conn{Dial: node.Dial, w: r.w, name: node.name}
	q.Lock, q.Owner, q.Node, q.Waits = r.lock, r.owner, node.name, true
	q.Call, q.Outcome = r.w.Now(), checker.Uncertain
	args := lockCommand(&q, "WAIT", 30_000)
	q.Text = strings.Join(args, " ")
	waiting.write(args)
	r.c.switchNode()
	r.pause()
	queue, ok := r.c.call("LOCKQUEUE", r.lock)
	r.pause()
	if beforeClose != nil {
		beforeClose(q.Lock, q.Node)
	}
	waiting.Close()
	return q, r.unlock() && ok && len(queue.Parts) > 0
}

// unlock repeats an UNLOCK a few times, and reports whether it has had a reply other than an error.
func (r *lockRun) unlock() bool {
	for range 5 {
		if out := r.send(checker.LockRequest{Command: checker.Unlock}).Outcome; out == checker.Done || out == checker.Refused {
			return true
		}
	}
	return false
}

// lockCommand returns the arguments of a request.
func lockCommand(q *checker.LockRequest, options ...any) []string {
	if q.Command == checker.LeaseRevoke {
		return command("LEASE", "REVOKE", q.Lease, "HOLDER", q.Holder)
	}
	args := []any{q.Command, q.Lock, q.Owner}
	if q.Command != checker.Unlock {
		args = append(args, q.TTLMilli)
	}
	args = append(args, options...)
	switch q.Mode {
	case "shared":
		args = append(args, "SHARED")
	case "permits":
		args = append(args, "PERMITS", 2)
	}
	if q.Lease != 0 {
		args = append(args, "LEASE", q.Lease)
	}
	if q.Holder != "" {
		args = append(args, "HOLDER", q.Holder)
	}
	if q.Replace {
		args = append(args, "REPLACE", q.Token)
	} else if q.Token != 0 {
		args = append(args, "TOKEN", q.Token)
	}
	return command(args...)
}

// send sends a request, records it, and returns it with its outcome.
func (r *lockRun) send(q checker.LockRequest, options ...any) checker.LockRequest {
	conn := r.c.conn()
	q.Lock, q.Owner, q.Node, q.Call = r.lock, r.owner, conn.Name(), r.w.Now()
	args := lockCommand(&q, options...)
	q.Text = strings.Join(args, " ")
	replies, end := conn.send(args)
	q.Return = r.w.Now()
	if end == Acked {
		end = r.classify(&q, replies[0])
	}
	switch end {
	case Acked:
		r.w.countAck(q.Node, fmt.Sprint(q.Command, " ", q.Outcome))
	case Rejected:
		q.Outcome = checker.Failed
		r.w.Count("rejected", 1)
	case Unknown:
		q.Outcome = checker.Uncertain
		r.w.Count("unknown", 1)
	}
	r.record(q)
	if r.c.ok(end) {
		r.readClock(r.c)
	}
	return q
}

// classify sets the outcome of a request if its reply is a result or an expected error.
func (r *lockRun) classify(q *checker.LockRequest, reply *wire.Reply) Outcome {
	switch {
	case holdsAlready(reply), strings.HasPrefix(reply.Err(), fmt.Sprintf("ERR lease %d has another holder", q.Lease)):
		q.Outcome = checker.Refused
	case strings.HasPrefix(reply.Err(), fmt.Sprintf("ERR lease %d has ended", q.Lease)):
		q.Outcome = checker.Failed
	case reply.Err() != "":
		return r.c.conn().classify(q.Text, reply)
	case q.Command == checker.LeaseRevoke && reply.Nil(): // The lease has ended.
		q.Outcome = checker.Failed
	case q.Command == checker.LeaseRevoke:
		q.Outcome = checker.Done
	case reply.Int == 0:
		q.Outcome = checker.Refused
	case q.Command == checker.Unlock:
		q.Outcome = checker.Done
	default:
		q.Outcome, q.Granted = checker.Done, reply.Int
	}
	return Acked
}

func (x *LockChanges) record(q checker.LockRequest) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.requests = append(x.requests, q)
}

// readClock records a timestamp, which follows the effects of all requests that have had their replies.
func (x *LockChanges) readClock(c *Client) {
	time.Sleep(time.Microsecond) // The call must be later than those replies, also in virtual time.
	call := x.w.Now()
	if ts, err := c.Timestamp(); err == nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.clock = append(x.clock, checker.Range{Call: call, Return: x.w.Now(), First: int64(ts), N: 1})
	}
}

// Finish reads the versions of the locks. It returns an error while an abandoned wait has a hold that
// the cluster may still release.
func (x *LockChanges) Finish(c *Client) error {
	if x.settledAt.IsZero() {
		x.settledAt = time.Now().Add(settleMax)
	}
	for more := true; more; {
		page, ok := c.call("KCHANGES", x.prefix, "SINCE", x.since, "LOCKS", "META")
		if !ok {
			return errors.New("KCHANGES was not acknowledged")
		}
		for _, change := range page.Parts[1].Parts {
			lock := change.Field("key").Text
			x.versions[lock] = append(x.versions[lock], lockVersion(change))
			x.w.Count("lock versions: "+change.Field("event").Text, 1)
		}
		x.since, more = op.Timestamp(page.Parts[0].Int), len(page.Parts[1].Parts) > 0
	}
	for _, q := range x.requests {
		if q.Abandoned && x.isHeld(q.Lock, q.Owner) && time.Now().Before(x.settledAt) {
			return fmt.Errorf("lock %s is still held by an abandoned wait", q.Lock)
		}
	}
	return nil
}

// isHeld reports whether the last version of a lock has a hold of an owner.
func (x *LockChanges) isHeld(lock, owner string) bool {
	all := x.versions[lock]
	return len(all) > 0 && all[len(all)-1].Holds[owner].Token != 0
}

// lockVersion converts an entry of KCHANGES ... LOCKS META.
func lockVersion(change *wire.Reply) checker.LockVersion {
	v := checker.LockVersion{TS: change.Field("timestamp").Int, Event: change.Field("event").Text, Holds: map[string]checker.LockHold{}}
	lock := change.Field("value")
	if lock.Nil() {
		return v
	}
	for _, h := range lock.Field("holders").Parts {
		hold := checker.LockHold{Mode: lock.Field("mode").Text, Token: h.Field("token").Int}
		if lease := h.Field("lease"); lease != nil {
			hold.Lease = lease.Int
		} else {
			hold.TTLMilli = h.Field("ttl-ms").Int
		}
		v.Holds[h.Field("owner").Text] = hold
	}
	return v
}

// Clear breaks the locks that Finish has found held, so that no lasting hold remains.
func (x *LockChanges) Clear(c *Client) error {
	for lock, all := range x.versions {
		if len(all[len(all)-1].Holds) == 0 {
			continue
		}
		if _, ok := c.call("LOCKBREAK", lock); !ok {
			return fmt.Errorf("LOCKBREAK %s was not acknowledged", lock)
		}
	}
	return nil
}

// Check returns the violations. Call it after Finish.
func (x *LockChanges) Check() []string { return checker.LockChanges(x.requests, x.versions, x.clock) }
