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

// A group without watchers lingers, because most clients call again immediately. No group lingers
// while there are more than lingerGroupsMax: each has a goroutine, and a client may watch different
// keys on every call.
const (
	groupLinger     = 5 * time.Second
	lingerGroupsMax = 4096
)

// lagMilliMax is by how much a watcher may trail its group. One that is further behind reads on its own,
// so that its backlog does not delay the others.
const lagMilliMax = 5000

// query is what the watchers of a group have in common.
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

// group reads the change feed for all watchers of one query. It works in rounds. A round takes the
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
type group struct {
	s          *Service
	query      query
	wake       chan struct{}
	at         op.Timestamp // The group has read up to this timestamp.
	quietSince op.Timestamp
	watchers   map[*watcher]struct{}
	dirty      bool // The group has taken a notification, and has not read up to the present since.
	reading    bool // A round is running.
}

// admits reports whether a watcher at a position may join. The caller holds the service's mutex.
func (g *group) admits(since op.Timestamp) bool {
	return since >= min(g.quietSince, g.at.Add(-lagMilliMax))
}

// join adds a watcher. The caller holds the service's mutex.
func (g *group) join(w *watcher) {
	g.watchers[w] = struct{}{}
	if !g.skipQuiet(w) || g.dirty && !g.reading {
		g.signal()
	}
}

// skipQuiet moves a watcher past the interval without changes. It returns false if the watcher is behind
// that interval, and so needs a read.
func (g *group) skipQuiet(w *watcher) bool {
	if w.since < g.quietSince {
		return false
	}
	w.since = max(w.since, g.at)
	return true
}

func (g *group) signal() { notify.Send(g.wake) }

// leave ends the wait of a watcher whose context is done.
func (g *group) leave(ctx context.Context, w *watcher) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	if !g.has(w) {
		return
	}
	delete(g.watchers, w)
	if len(g.watchers) == 0 {
		g.signal() // Makes run switch to the linger timeout.
	}
	w.then(endOfWait(ctx, w.since))
}

// run registers the prefix and reads after each notification, until the group is idle.
func (g *group) run() {
	entry := g.s.index.add(g.query.space, g.query.prefix, g.signal)
	defer g.s.index.remove(entry)
	defer g.s.client.remove(g.s.client.add(entry))
	for {
		g.read()
		select {
		case <-g.wake:
		case <-time.After(g.timeout()):
			if g.removeIfIdle() {
				return
			}
		case <-g.s.ctx.Done():
			g.fail(op.Outcome{Err: errStopping})
			return
		}
	}
}

// timeout returns how long run waits for a notification.
func (g *group) timeout() time.Duration {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	switch {
	case len(g.watchers) > 0:
		return g.s.refresh
	case len(g.s.groups) > lingerGroupsMax:
		return 0
	}
	return groupLinger
}

func (g *group) removeIfIdle() bool {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	if len(g.watchers) > 0 {
		return false
	}
	delete(g.s.groups, g.query)
	if len(g.s.groups) == 0 {
		g.s.stopOutages()
	}
	return true
}

// read runs one round.
func (g *group) read() {
	round := g.beginRound()
	defer g.endRound()
	for backoff := router.BackoffMin; ; backoff = min(2*backoff, time.Second) {
		since, wanted := g.position(&round)
		if !wanted {
			return
		}
		out := g.s.Changes(g.s.ctx, g.query.changes(since))
		switch {
		case transient(out.Err), out.Err != nil && g.s.ctx.Err() != nil:
			if !clock.Pause(g.s.ctx, backoff) {
				return
			}
			round = g.beginRound()
			continue
		case out.Err != nil:
			g.fail(out)
			return
		}
		if g.deliver(round, since, &out.Result) {
			return
		}
		backoff = router.BackoffMin
	}
}

// beginRound returns the watchers that a round serves.
func (g *group) beginRound() []*watcher {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	g.dirty, g.reading = true, true
	return slices.Collect(maps.Keys(g.watchers))
}

// endRound asks for another round if a watcher needs one.
func (g *group) endRound() {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	g.reading = false
	for w := range g.watchers {
		if !g.skipQuiet(w) || g.dirty {
			g.signal()
		}
	}
}

// position removes the watchers that have left from a round, and returns the oldest position of the
// others. wanted is false if there are none.
func (g *group) position(round *[]*watcher) (since op.Timestamp, wanted bool) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	*round = slices.DeleteFunc(*round, func(w *watcher) bool { return !g.has(w) })
	since = op.MaxTimestamp
	for _, w := range *round {
		since = min(since, w.since)
	}
	return since, len(*round) > 0
}

func (g *group) has(w *watcher) bool {
	_, waiting := g.watchers[w]
	return waiting
}

// deliver gives the watchers of a round their parts of the page that was read from since. It reports
// whether the page reaches the present, which ends the round.
func (g *group) deliver(round []*watcher, since op.Timestamp, page *op.Result) (complete bool) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	if page.Status != op.OK { // The history after since was collected. Later positions may still be valid.
		for _, w := range round {
			if w.since == since {
				g.answer(w, *page)
			}
		}
		return false
	}
	complete = !page.Found
	g.advance(since, page)
	for _, w := range round {
		from := sort.Search(len(page.Items), func(i int) bool { return page.Items[i].TS > w.since })
		switch {
		case from == len(page.Items):
			w.since = max(w.since, page.TS)
		case complete || from == 0: // The end of a full page would be shorter than the watcher's own page.
			g.answer(w, op.Result{Done: true, Items: page.Items[from:], TS: page.TS})
		}
	}
	g.dirty = !complete
	return complete
}

// advance records what a page that was read from since shows about the feed.
func (g *group) advance(since op.Timestamp, page *op.Result) {
	switch {
	case page.TS <= g.at:
		return
	case len(page.Items) > 0:
		g.quietSince = page.Items[len(page.Items)-1].TS
	case since > g.at || since < g.quietSince:
		g.quietSince = since
	}
	g.at = page.TS
}

// answer ends the wait of a watcher, unless it has left.
func (g *group) answer(w *watcher, res op.Result) {
	if g.has(w) {
		delete(g.watchers, w)
		w.then(op.Outcome{Result: res})
	}
}

// fail ends all waits with the same outcome.
func (g *group) fail(out op.Outcome) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	g.failLocked(out)
}

func (g *group) failLocked(out op.Outcome) {
	for w := range g.watchers {
		delete(g.watchers, w)
		w.then(out)
	}
	g.dirty = true // A later watcher needs the read that failed.
	g.signal()     // Makes run switch to the linger timeout.
}
