package workload

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// stalenessMax is the default of replica-staleness-ms-max.
const stalenessMax = 5 * time.Second

// ReplicaReads reads the registers from followers, after READONLY. It needs Conns to cluster ports.
type ReplicaReads struct {
	w        *Workload
	sessions atomic.Int64

	mu    sync.Mutex
	reads []checker.Read
}

// NewReplicaReads returns the follower read workload.
func NewReplicaReads(w *Workload) *ReplicaReads { return &ReplicaReads{w: w} }

// NewStep returns the step for one client.
func (r *ReplicaReads) NewStep() func(c *Client) {
	session := 0
	return func(c *Client) {
		t := c.conn()
		if t.conn == nil {
			if _, ok := c.call("READONLY"); !ok {
				return
			}
			session = int(r.sessions.Add(1))
		}
		key, call := string(c.Pick(r.w.Registers)), r.w.Now()
		replies, end := t.send(command("KGET", key, "META"))
		// A node without a replica of the key replies MOVED.
		if end != Acked || strings.HasPrefix(replies[0].Err(), "MOVED ") || t.classify("KGET "+key, replies[0]) != Acked {
			c.switchNode()
			t.Close() // ends the session
			return
		}
		r.w.Count("replica reads", 1)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.reads = append(r.reads, staleRead(session, key, call, replies[0]))
	}
}

// staleRead converts the reply to KGET ... META.
func staleRead(session int, key string, call time.Duration, r *wire.Reply) checker.Read {
	res := getResult(r)
	return checker.Read{Session: session, Key: key, Call: call, Found: res.Found, Rev: res.Rev, Value: string(res.Value)}
}

// Check returns the reads that were too stale. Call it after Workload.Finish.
func (r *ReplicaReads) Check() []string {
	return checker.Stale(r.reads, r.w.Events(), r.w.final.versions, stalenessMax)
}
