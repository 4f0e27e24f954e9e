package watch

import (
	"context"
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

// query is what the watchers of a group have in common.
type query struct {
	space    op.Space
	prefix   string
	limit    uint32
	maxBytes uint32
	from, to uint16 // Slots.
}

// changes returns the read of the changes above since.
func (q *query) changes(since op.Timestamp) *op.Changes {
	return &op.Changes{
		Space: q.space, Prefix: []byte(q.prefix), Since: since, Limit: q.limit, MaxBytes: q.maxBytes,
		From: op.Position{Slot: q.from}, To: op.Position{Slot: q.to},
	}
}

// group reads the change feed for all watchers of one query.
//
// Invariant: for every change above at, a notification is in the wake channel, is in flight, or
// will be sent when a subscription is opened again or a new leader starts. A group without a
// notification therefore has nothing to read.
type group struct {
	s        *Service
	query    query
	wake     chan struct{}
	at       op.Timestamp // All changes up to this timestamp were delivered.
	watchers map[*watcher]struct{}
	dirty    bool // The group was notified while it had no watchers.
}

func (g *group) signal() { notify.Send(g.wake) }

// leave ends the wait of a watcher whose context is done.
func (g *group) leave(ctx context.Context, w *watcher) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	if _, waiting := g.watchers[w]; !waiting {
		return
	}
	delete(g.watchers, w)
	if len(g.watchers) == 0 {
		g.signal() // Makes run switch to the linger timeout.
	}
	w.then(endOfWait(ctx, max(w.since, g.at)))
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

// read delivers pages of changes until there are no more changes or no more watchers.
func (g *group) read() {
	for backoff := router.BackoffMin; ; backoff = min(2*backoff, time.Second) {
		since, wanted := g.position()
		if !wanted {
			return
		}
		out := g.s.router.Changes(g.s.ctx, g.query.changes(since))
		switch {
		case transient(out.Err), out.Err != nil && g.s.ctx.Err() != nil:
			if !clock.Pause(g.s.ctx, backoff) {
				return
			}
			continue
		case out.Err != nil || out.Status != op.OK:
			g.fail(out)
			return
		}
		g.deliver(&out.Result)
		if !out.Found {
			return
		}
		backoff = router.BackoffMin
	}
}

// position returns where the next read starts. If the group has no watchers, it marks the group
// dirty and returns false.
func (g *group) position() (since op.Timestamp, wanted bool) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	g.dirty = len(g.watchers) == 0
	return g.at, !g.dirty
}

// deliver gives each watcher the part of a page that it has not seen, if there is one.
func (g *group) deliver(page *op.Result) {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	g.at = page.TS
	for w := range g.watchers {
		from := sort.Search(len(page.Items), func(i int) bool { return page.Items[i].TS > w.since })
		if from == len(page.Items) {
			continue
		}
		delete(g.watchers, w)
		w.then(op.Outcome{Result: op.Result{Done: true, Items: page.Items[from:], TS: page.TS}})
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
