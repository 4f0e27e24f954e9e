package watch

import (
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// A topic without watchers lingers, because most clients call again immediately. No topic lingers
// while there are more than lingerTopicsMax: each has a goroutine, and a client may watch different
// keys on every call.
const (
	topicLinger     = 5 * time.Second
	lingerTopicsMax = 4096
)

// lagMilliMax is by how much a watcher may trail its topic. One that is further behind reads on its own,
// so that its backlog does not delay the others.
const lagMilliMax = 5000

// query is what the watchers of a topic have in common.
type query struct {
	space    op.Space
	prefix   string
	limit    uint32
	maxBytes uint32
	from, to uint16 // Slots.

	exact, keysOnly, meta bool
}

func queryOf(o *op.Changes) query {
	return query{
		space: o.Space, prefix: string(o.Prefix), limit: o.Limit, maxBytes: o.MaxBytes, from: o.From.Slot, to: o.To.Slot,
		exact: o.Exact, keysOnly: o.KeysOnly, meta: o.Meta,
	}
}

// changes returns the read of the changes above since.
func (q *query) changes(since op.Timestamp) *op.Changes {
	return &op.Changes{
		Space: q.space, Prefix: []byte(q.prefix), Since: since, Limit: q.limit, MaxBytes: q.maxBytes,
		From: op.Position{Slot: q.from}, To: op.Position{Slot: q.to},
		Exact: q.exact, KeysOnly: q.keysOnly, Meta: q.meta,
	}
}

// topic reads the change feed for all watchers of one query. It works in rounds. A round takes the
// present watchers, reads from the oldest of their positions, and gives each its part of the page.
//
// Invariants:
//
//  1. Unless dirty is set, for every change above at, a notification is in the wake channel, is in flight,
//     or will be sent when a subscription is opened again or a new leader starts.
//  2. There is no change in (quietSince, at]. A watcher that joins with a position in that interval
//     therefore needs no read before the next notification.
//  3. A watcher gets changes only from a read that began after it joined. Its page thus has every
//     change that preceded the request, up to the limits, like the page of a read of its own.
type topic struct {
	s          *Service
	query      query
	wake       chan struct{}
	at         op.Timestamp // The topic has read up to this timestamp.
	quietSince op.Timestamp
	watchers   map[*watcher]struct{}
	dirty      bool // The topic has taken a notification, and has not read up to the present since.
	reading    bool // A round is running.
}

// admits reports whether a watcher at a position may join. The caller holds the service's mutex.
func (t *topic) admits(since op.Timestamp) bool {
	return since >= min(t.quietSince, t.at.Add(-lagMilliMax))
}

// join adds a watcher. The caller holds the service's mutex.
func (t *topic) join(w *watcher) {
	t.watchers[w] = struct{}{}
	if !t.skipQuiet(w) || t.dirty && !t.reading {
		t.signal()
	}
}

// skipQuiet moves a watcher past the interval without changes. It returns false if the watcher is behind
// that interval, and so needs a read.
func (t *topic) skipQuiet(w *watcher) bool {
	if w.since < t.quietSince {
		return false
	}
	w.since = max(w.since, t.at)
	return true
}

func (t *topic) signal() { notify.Send(t.wake) }

// leave ends the wait of a watcher whose context is done.
func (t *topic) leave(ctx context.Context, w *watcher) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if !t.has(w) {
		return
	}
	delete(t.watchers, w)
	if len(t.watchers) == 0 {
		t.signal() // Makes run switch to the linger timeout.
	}
	w.then(endOfWait(ctx, w.since))
}

// run registers the prefix and reads after each notification, until the topic is idle.
func (t *topic) run() {
	entry := t.s.index.add(t.query.space, t.query.prefix, t.signal)
	defer t.s.index.remove(entry)
	defer t.s.client.remove(t.s.client.add(entry))
	for {
		t.read()
		select {
		case <-t.wake:
		case <-time.After(t.timeout()):
			if t.removeIfIdle() {
				return
			}
		case <-t.s.ctx.Done():
			t.fail(op.Outcome{Err: errStopping})
			return
		}
	}
}

// timeout returns how long run waits for a notification.
func (t *topic) timeout() time.Duration {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	switch {
	case len(t.watchers) > 0:
		return t.s.refresh
	case len(t.s.topics) > lingerTopicsMax:
		return 0
	}
	return topicLinger
}

func (t *topic) removeIfIdle() bool {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if len(t.watchers) > 0 {
		return false
	}
	delete(t.s.topics, t.query)
	if len(t.s.topics) == 0 {
		t.s.stopOutages()
	}
	return true
}

// read runs one round.
func (t *topic) read() {
	round := t.beginRound()
	defer t.endRound()
	for backoff := router.BackoffMin; ; backoff = min(2*backoff, time.Second) {
		since, wanted := t.position(&round)
		if !wanted {
			return
		}
		out := t.s.Changes(t.s.ctx, t.query.changes(since))
		switch {
		case transient(out.Err), out.Err != nil && t.s.ctx.Err() != nil:
			if !clock.Pause(t.s.ctx, backoff) {
				return
			}
			round = t.beginRound()
			continue
		case out.Err != nil:
			t.fail(out)
			return
		}
		if t.deliver(round, since, &out.Result) {
			return
		}
		backoff = router.BackoffMin
	}
}

// beginRound returns the watchers that a round serves.
func (t *topic) beginRound() []*watcher {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.dirty, t.reading = true, true
	return slices.Collect(maps.Keys(t.watchers))
}

// endRound asks for another round if a watcher needs one.
func (t *topic) endRound() {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.reading = false
	for w := range t.watchers {
		if !t.skipQuiet(w) || t.dirty {
			t.signal()
		}
	}
}

// position removes the watchers that have left from a round, and returns the oldest position of the
// others. wanted is false if there are none.
func (t *topic) position(round *[]*watcher) (since op.Timestamp, wanted bool) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	*round = slices.DeleteFunc(*round, func(w *watcher) bool { return !t.has(w) })
	since = op.MaxTimestamp
	for _, w := range *round {
		since = min(since, w.since)
	}
	return since, len(*round) > 0
}

func (t *topic) has(w *watcher) bool {
	_, waiting := t.watchers[w]
	return waiting
}

// deliver gives the watchers of a round their parts of the page that was read from since. It reports
// whether the page reaches the present, which ends the round.
func (t *topic) deliver(round []*watcher, since op.Timestamp, page *op.Result) (complete bool) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if page.Status != op.OK { // The history after since was collected. Later positions may still be valid.
		for _, w := range round {
			if w.since == since {
				t.answer(w, *page)
			}
		}
		return false
	}
	complete = !page.Found
	t.advance(since, page)
	for _, w := range round {
		from := sort.Search(len(page.Items), func(i int) bool { return page.Items[i].TS > w.since })
		switch {
		case from == len(page.Items):
			w.since = max(w.since, page.TS)
		case complete || from == 0: // The end of a full page would be shorter than the watcher's own page.
			t.answer(w, op.Result{Done: true, Items: page.Items[from:], TS: page.TS})
		}
	}
	t.dirty = !complete
	return complete
}

// advance records what a page that was read from since shows about the feed.
func (t *topic) advance(since op.Timestamp, page *op.Result) {
	switch {
	case page.TS <= t.at:
		return
	case len(page.Items) > 0:
		t.quietSince = page.Items[len(page.Items)-1].TS
	case since > t.at || since < t.quietSince:
		t.quietSince = since
	}
	t.at = page.TS
}

// answer ends the wait of a watcher, unless it has left.
func (t *topic) answer(w *watcher, res op.Result) {
	if t.has(w) {
		delete(t.watchers, w)
		w.then(op.Outcome{Result: res})
	}
}

// fail ends all waits with the same outcome.
func (t *topic) fail(out op.Outcome) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.failLocked(out)
}

func (t *topic) failLocked(out op.Outcome) {
	for w := range t.watchers {
		delete(t.watchers, w)
		w.then(out)
	}
	t.dirty = true // A later watcher needs the read that failed.
	t.signal()     // Makes run switch to the linger timeout.
}
