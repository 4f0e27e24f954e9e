package workload

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
)

// ReusedOwners makes each client acquire its own lock again and again with one owner. The client keeps
// copies of the requests of each hold, and sends them during later holds, as a stalled node would
// apply them. They must not change those holds. It needs a Conn.
type ReusedOwners struct {
	// TTL is the length of a hold.
	TTL time.Duration
	// NoTokens makes the clients reuse their owners without naming tokens. It is the negative control.
	NoTokens bool

	w *Workload

	mu      sync.Mutex
	tenures []checker.Tenure
}

// NewReusedOwners returns the workload. Its names are outside the prefix of w, which feeds follow.
func NewReusedOwners(w *Workload) *ReusedOwners { return &ReusedOwners{TTL: 3 * time.Second, w: w} }

// Minimums returns what a run must have exercised.
func (x *ReusedOwners) Minimums() Counts { return Counts{"holds after delayed requests": 2} }

// delayedMax is the number of requests that a client keeps.
const delayedMax = 12

const reusedOwner = "reused"

// ownerRun is the state of one client.
type ownerRun struct {
	*ReusedOwners
	lock    string
	delayed [][]string
}

// NewStep returns the step of one client.
func (x *ReusedOwners) NewStep() func(*Client) { return (&ownerRun{ReusedOwners: x}).step }

func (r *ownerRun) step(c *Client) {
	r.lock = fmt.Sprint("reused.", r.w.prefix, c.ID)
	began := r.w.Now()
	request, grant := r.acquire(c)
	if grant == nil || grant.Nil() || grant.Err() != "" {
		return
	}
	t := checker.Tenure{Lock: r.lock, Token: grant.Int, Missed: history.Never}
	r.sendDelayed(c, &t)
	r.observe(c, &t)
	t.SafeUntil = min(began+r.TTL, r.w.Now())
	r.mu.Lock()
	r.tenures = append(r.tenures, t)
	r.mu.Unlock()

	release, shorten := command("UNLOCK", r.lock, reusedOwner), command("LOCKEXTEND", r.lock, reusedOwner, 1)
	if !r.NoTokens {
		release = append(release, command("TOKEN", t.Token)...)
		shorten = append(shorten, command("TOKEN", t.Token)...)
		r.delayed = append(r.delayed, append(request, "SHARED")) // It would convert a hold.
	}
	r.delayed = append(r.delayed, release, shorten)
	r.delayed = r.delayed[max(0, len(r.delayed)-delayedMax):]
	if r.NoTokens || c.Rng.IntN(3) > 0 { // Otherwise the next acquisition takes the hold over.
		r.send(c, release)
	}
}

// acquire returns the last LOCK that it has sent, and its reply.
func (r *ownerRun) acquire(c *Client) (request []string, reply *wire.Reply) {
	lock := func(options ...any) {
		request = append(command("LOCK", r.lock, reusedOwner, r.TTL.Milliseconds()), command(options...)...)
		reply = r.send(c, request)
	}
	if r.NoTokens {
		lock()
		return request, reply
	}
	lock("REPLACE", 0)
	if reply != nil && holdsAlready(reply) {
		if info, ok := c.call("LOCKINFO", r.lock); ok && !info.Nil() {
			lock("REPLACE", soleToken(info))
		}
	}
	return request, reply
}

// sendDelayed sends a few requests of earlier holds to random nodes.
func (r *ownerRun) sendDelayed(c *Client, t *checker.Tenure) {
	for range min(len(r.delayed), 3) {
		request := r.delayed[c.Rng.IntN(len(r.delayed))]
		c.switchNode()
		r.send(c, request)
		t.Delayed = append(t.Delayed, strings.Join(request, " "))
	}
}

// observe checks whether the hold still exists, after a time in which a shortened one expires.
func (r *ownerRun) observe(c *Client, t *checker.Tenure) {
	time.Sleep(20 * time.Millisecond)
	info, ok := c.call("LOCKINFO", r.lock)
	switch {
	case !ok:
	case info.Nil() || info.Field("mode").Text != "exclusive" || soleToken(info) != t.Token:
		t.Missed = r.w.Now()
	case len(t.Delayed) > 0:
		r.w.Count("holds after delayed requests", 1)
	}
}

// send sends a lock command. It returns nil unless the reply is a result, or a refusal of its token.
func (r *ownerRun) send(c *Client, args []string) *wire.Reply {
	replies, end := c.conn().send(args)
	if !c.ok(end) {
		return nil
	}
	reply := replies[0]
	if holdsAlready(reply) || c.ok(c.conn().classify(strings.Join(args, " "), reply)) {
		return reply
	}
	return nil
}

func holdsAlready(r *wire.Reply) bool {
	return strings.HasPrefix(r.Err(), "ERR the owner already holds lock")
}

// soleToken returns the token of the first holder in a reply to LOCKINFO.
func soleToken(info *wire.Reply) int64 { return info.Field("holders").Parts[0].Field("token").Int }

// Check returns the violations. The clients must have stopped.
func (x *ReusedOwners) Check() []string { return checker.Tenures(x.tenures) }
