package work

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
	"kahuna/tests/workload/remote"
)

// StalenessMax is the replica-staleness-ms-max that nodes run with by default.
const StalenessMax = 5 * time.Second

// Replicas is reads that are answered by replicas, after READONLY on the cluster port.
type Replicas struct {
	w    *workload.World
	keys []string

	mu       sync.Mutex
	sessions int
	reads    []Read
}

// Read is one read of a key. Reads of one session were made through one connection.
type Read struct {
	Session      int
	Key          string
	Call, Return time.Duration
	Found        bool
	Rev          uint64
	Value        string
}

// NewReplicas makes the work on keys that others write.
func NewReplicas(w *workload.World, keys []string) *Replicas { return &Replicas{w: w, keys: keys} }

// Step returns what a client does, whose targets are the nodes' cluster ports.
func (r *Replicas) Step() func(c *Client) {
	session := 0
	return func(c *Client) {
		t := c.Target()
		if !t.Connected() {
			if _, end := t.Call("READONLY"); end != workload.Answered {
				c.Leave()
				return
			}
			session = r.session()
		}
		read := Read{Session: session, Key: r.keys[c.Rng.IntN(len(r.keys))], Call: time.Since(r.w.Began)}
		reply, ok := r.ask(t, read.Key)
		if !ok {
			c.Leave()
			t.Close() // a session is one connection, used without a pause
			return
		}
		read.Return = time.Since(r.w.Began)
		if read.Found = !reply.Nil(); read.Found {
			read.Rev, read.Value = uint64(reply.Field("revision").Int), reply.Field("value").Text
		}
		r.mu.Lock()
		r.reads = append(r.reads, read)
		r.mu.Unlock()
		r.w.Count("reads of replicas", 1)
	}
}

func (r *Replicas) session() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sessions++
	return r.sessions
}

// ask reads a key. A node without a replica of it says where there is one.
func (r *Replicas) ask(t *remote.Target, key string) (*wire.Reply, bool) {
	replies, end := t.Send([]string{"KGET", key, "META"})
	if end != workload.Answered || strings.HasPrefix(replies[0].Err(), "MOVED ") {
		return nil, false
	}
	return replies[0], t.Outcome("KGET "+key, replies[0]) == workload.Answered
}

// Verdict judges all reads by what others did and by the versions that the keys have in the end.
func (r *Replicas) Verdict(events []*history.Event, versions map[string][]op.Item) []string {
	return Stale(r.reads, events, versions, StalenessMax)
}

// Stale judges reads that may be somewhat stale: each saw a version that there was, not one that had been replaced for longer than bound,
// and none that is older than what the same session had seen.
func Stale(reads []Read, events []*history.Event, versions map[string][]op.Item, bound time.Duration) (found []string) {
	type seen struct {
		session int
		key     string
	}
	last := map[seen]uint64{}
	ends := history.ByName(history.ByReturn(events))
	for _, r := range reads {
		rev, is := latest(&r, versions[r.Key])
		if !is {
			found = append(found, fmt.Sprintf("stale: there never was what was read: %+v", r))
			continue
		}
		of := seen{r.Session, r.Key}
		if rev < last[of] {
			found = append(found, fmt.Sprintf("stale: a session that had seen revision %d was shown an older state: %+v", last[of], r))
		}
		if r.Found {
			last[of] = max(last[of], r.Rev)
		}
		for _, e := range ends[r.Key] {
			if e.Return >= r.Call-bound {
				break
			}
			if e.Result.Rev > rev && (e.Result.Found || e.Result.Done) && e.Result.Rev < 1<<63 {
				found = append(found, fmt.Sprintf("stale: a read is staler than %v: %+v; %v", bound, r, e))
				break
			}
		}
	}
	return found
}

// latest is the last revision at which a key was as it was read; false when it never was.
func latest(r *Read, versions []op.Item) (rev uint64, is bool) {
	if r.Found {
		for _, v := range versions {
			if v.Rev == r.Rev {
				return v.Rev, !v.Deleted && string(v.Value) == r.Value
			}
		}
		return 0, false
	}
	for _, v := range versions {
		if v.Deleted {
			rev = max(rev, v.Rev)
		}
	}
	return rev, true
}
