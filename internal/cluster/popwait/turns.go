package popwait

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// turnTable is the leader's side: it knows which nodes have waiters for which keys.
type turnTable struct {
	s    *Service
	size atomic.Int64 // len(keys), so that the apply path takes no lock while nothing waits.

	mu   sync.Mutex // Guards keys and the fields of each turnQueue.
	keys map[queueID]*turnQueue
}

// turnQueue holds the registrations for one key.
type turnQueue struct {
	id     queueID
	nodes  map[string]*position
	news   news
	idle   chan struct{} // Closed when serve returns. It is nil while serve is not running.
	expiry *time.Timer
}

// news holds the events of a key since serve last checked it.
type news byte

const (
	unchanged news = iota
	emptied
	filled
	unknown
)

// waitedTypes lists the types that have blocking commands.
var waitedTypes = [...]mvcc.Type{mvcc.TypeList, mvcc.TypeSortedSet}

func (t *turnTable) register(p position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.keys[p.id]
	if q == nil {
		q = &turnQueue{id: p.id, nodes: map[string]*position{}}
		q.expiry = time.AfterFunc(registrationTTL, func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.remove(q)
		})
		t.keys[p.id] = q
		t.size.Add(1)
	}
	q.expiry.Reset(registrationTTL)
	q.nodes[p.node] = &p
	t.notify(q, unknown)
}

// remove deletes a queue. It requires t.mu, as does notify.
func (t *turnTable) remove(q *turnQueue) {
	if t.keys[q.id] == q {
		delete(t.keys, q.id)
		t.size.Add(-1)
		q.expiry.Stop()
		clear(q.nodes)
	}
}

func (t *turnTable) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range t.keys {
		t.remove(q)
	}
}

func (t *turnTable) notify(q *turnQueue, n news) {
	if q.news = n; q.idle == nil && n != emptied {
		q.idle = make(chan struct{})
		t.s.spawn(func() { t.serve(q) })
	}
}

func (t *turnTable) observe(changes []mvcc.Change) {
	if t.size.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		if c.Name.Space != op.SpaceKey || len(c.Name.Sub) > 0 {
			continue
		}
		for _, typ := range waitedTypes {
			switch q := t.keys[queueID{string(c.Name.Key), typ}]; {
			case q == nil:
			case c.Record.Type == typ && !c.Record.Deleted:
				t.notify(q, filled)
			default:
				t.notify(q, emptied)
			}
		}
	}
}

// serve offers turns, one at a time, until the key is empty or has no waiters.
func (t *turnTable) serve(q *turnQueue) {
	for {
		first, n := t.next(q)
		if first == nil {
			return
		}
		if n == unknown && !t.holdsElements(q) {
			continue
		}
		next := t.offer(*first)
		t.mu.Lock()
		switch {
		case q.nodes[first.node] != first: // The node has registered again in the meantime.
		case next == 0:
			delete(q.nodes, first.node)
		default:
			first.ticket = next
		}
		if q.news == unchanged {
			q.news = unknown
		}
		t.mu.Unlock()
	}
}

// next consumes the news of a key and returns the registration with the lowest ticket. If there is
// nothing to offer, it marks the queue idle and returns nil.
func (t *turnTable) next(q *turnQueue) (first *position, n news) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range q.nodes {
		if first == nil || p.ticket < first.ticket {
			first = p
		}
	}
	if n, q.news = q.news, unchanged; first == nil {
		t.remove(q)
	} else if n >= filled && t.s.ctx.Err() == nil {
		return first, n
	}
	close(q.idle)
	q.idle = nil
	return nil, n
}

// holdsElements reads the key. After a failure it pauses and leaves the state of the key unknown.
func (t *turnTable) holdsElements(q *turnQueue) bool {
	out := t.s.deps.Router.Do(t.s.ctx, []op.Op{&op.GetRaw{Key: []byte(q.id.key)}})[0]
	if out.Err == nil && out.Status == op.OK {
		return out.Found && mvcc.Type(out.Int) == q.id.typ
	}
	clock.Pause(t.s.ctx, retryInterval)
	t.mu.Lock()
	defer t.mu.Unlock()
	q.news = unknown
	return false
}

// offer gives a node a turn and returns its next ticket. It returns 0 if the node has no more
// waiters or does not answer.
func (t *turnTable) offer(p position) op.Timestamp {
	if p.node == t.s.self {
		return t.s.useTurn(t.s.ctx, p)
	}
	ctx, cancel := context.WithTimeout(t.s.ctx, turnTimeout)
	defer cancel()
	next, _ := offerMethod.Call(ctx, t.s.deps.Endpoint, p.node, p)
	return op.Timestamp(next)
}

// admit waits until no turns are being offered for the keys, and returns 1 for each key that still
// has waiters. Such a key is empty. New commands do not join a queue while it is served, so the
// queue drains, and a backlog is then consumed concurrently.
func (t *turnTable) admit(ctx context.Context, req admitRequest) []byte {
	waiting := make([]byte, len(req.keys))
	for i, key := range req.keys {
		id := queueID{key, req.typ}
		idle, found := t.state(id)
		if idle != nil {
			select {
			case <-idle:
				_, found = t.state(id)
			case <-ctx.Done():
				return waiting
			}
		}
		if found {
			waiting[i] = 1
		}
	}
	return waiting
}

func (t *turnTable) state(id queueID) (idle chan struct{}, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.keys[id]; q != nil {
		return q.idle, true
	}
	return nil, false
}
