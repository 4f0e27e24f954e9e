package watch

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock/backoff"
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

// confirmationDelay is how long a topic waits before a read that probably finds nothing. The watchers that
// return after a change thus share it.
const confirmationDelay = time.Millisecond

// query is what the watchers of a topic have in common. Nodes exchange it in the order of its fields.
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

// watcher is one call of AwaitChanges or ResumeChanges. The code that removes it from its topic calls then.
type watcher struct {
	since   op.Timestamp // The watcher has seen all changes up to this timestamp.
	state   watcherState
	resumes bool
	then    func(op.Outcome)
	unwatch func() bool // Keeps the end of the watcher's context from starting a goroutine.

	progress func(op.Timestamp) // May be nil.
	reported op.Timestamp       // The last argument of progress, or 0.
}

// watcherState says whether a watcher can rely on notifications.
//
//	state        event                                            next state
//	unconfirmed  it resumes at or after the topic's confirmedAt   confirmed
//	unconfirmed  a round begins                                   confirming
//	confirming   the round's read reaches the present             confirmed
//	any          changes may have been missed; a refresh is due   unconfirmed
type watcherState int

const (
	unconfirmed watcherState = iota
	confirming
	confirmed
)

// topic serves all watchers of one query. It reads in rounds. A round takes the watchers that need a
// read, reads from the oldest of their positions, and gives each its part of the page.
//
// Invariants:
//
//  1. Every change above the position of a confirmed watcher is at or below changedAt, or its notification
//     is in flight, or will be sent when a subscription is opened again or a new leader starts.
//     The same holds for every change above confirmedAt, unless that is 0.
//  2. There is no change in (quietSince, at].
//  3. A watcher gets changes from a read at a fresh timestamp that began after it joined, or after such a
//     read has confirmed that it had all changes. Its page thus has every change that preceded the
//     request, up to the limits, like the page of a read of its own. A watcher that resumes has no request.
type topic struct {
	s          *Service
	query      query
	began      op.Timestamp // The position of the first watcher.
	wake       chan struct{}
	at         op.Timestamp // The topic has had pages up to this timestamp.
	quietSince op.Timestamp
	changedAt  op.Timestamp // The latest change of which the topic was notified.
	// confirmedAt is where the first read that has confirmed a watcher ended, since changes may last have been missed.
	confirmedAt op.Timestamp
	pushed      notification // The notification with the latest page. Its page is nil unless a watcher may need it.
	watchers    map[*watcher]struct{}
	delayed     *time.Timer // Asks for the next round. It is nil unless a watcher has begun to wait for that.
}

// admits reports whether a watcher at a position may join. The caller holds the service's mutex.
func (t *topic) admits(since op.Timestamp) bool {
	return since >= min(t.quietSince, t.at.Add(-lagMilliMax))
}

// join adds a watcher. The caller holds the service's mutex.
func (t *topic) join(w *watcher) {
	t.watchers[w] = struct{}{}
	t.skipQuiet(w)
	if w.resumes && t.confirmedAt != 0 && w.since >= t.confirmedAt {
		w.state = confirmed
	}
	t.requestRead(w)
}

// skipQuiet moves a watcher past the interval without changes. That keeps it ahead of the safe point while the
// reads for other watchers postpone the refresh. The caller holds the service's mutex.
func (t *topic) skipQuiet(w *watcher) {
	if w.since >= t.quietSince {
		w.since = max(w.since, t.at)
	}
}

// notify serves the watchers that a notification concerns, or asks for a round.
func (t *topic) notify(n notification) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.changedAt = max(t.changedAt, n.at)
	if n.missed {
		t.confirmedAt = 0
		for w := range t.watchers {
			w.state = unconfirmed
		}
	}
	if n.page != nil && (t.pushed.page == nil || n.page.TS > t.pushed.page.TS) {
		t.pushed = n
		t.advance(n.since, n.page)
	}
	t.dispatch()
}

// dispatch offers the pushed page to the watchers that may take it, and asks for a round if a watcher
// needs one. The caller holds the service's mutex.
func (t *topic) dispatch() {
	oldest := op.MaxTimestamp
	for w := range t.watchers {
		if t.pushed.page != nil && w.state == confirmed && w.since >= t.pushed.since {
			t.offer(w, t.pushed.page)
		}
		if t.has(w) {
			t.skipQuiet(w)
			t.reportProgress(w)
			t.requestRead(w)
			oldest = min(oldest, w.since)
		}
	}
	if t.pushed.page != nil && t.pushed.page.TS <= oldest { // A later watcher begins with a read that covers the page.
		t.pushed = notification{}
	}
}

// requestRead asks for a round if a watcher needs one. The caller holds the service's mutex.
func (t *topic) requestRead(w *watcher) {
	switch {
	case !t.needsRead(w):
	case w.since < t.changedAt:
		t.signal()
	case w.state == unconfirmed && t.delayed == nil:
		t.delayed = time.AfterFunc(confirmationDelay, t.signal)
	}
}

func (t *topic) needsRead(w *watcher) bool {
	return t.has(w) && (w.state != confirmed || w.since < t.changedAt)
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
	w.then(endOfWait(ctx, w))
}

// run registers the query and reads whenever a watcher needs that, until the topic is idle.
func (t *topic) run() {
	id := t.s.client.add(t)
	defer t.s.client.remove(id)
	t.s.local.addQuery(watchedQuery{id, t.query, t.began})
	defer t.s.local.remove(id)
	for {
		t.readInTurn()
		select {
		case <-t.wake:
		case <-time.After(t.timeout()):
			if t.removeIfIdle() {
				return
			}
			t.notify(notification{missed: true}) // A read moves the watchers' positions ahead of the safe point.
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
		interval := t.refreshInterval()
		return interval + rand.N(interval/2) // Topics that began together do not read together.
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
	for pauses := backoff.New(router.BackoffMin, time.Second); ; {
		since, upTo := t.interval(&round)
		if len(round) == 0 {
			return
		}
		var out op.Outcome
		if upTo == 0 {
			out = t.s.router.Changes(t.s.ctx, t.query.changes(since))
		} else {
			out = t.s.router.ChangesUpTo(t.s.ctx, t.query.changes(since), upTo)
		}
		switch {
		case transient(out.Err), out.Err != nil && t.s.ctx.Err() != nil:
			if !pauses.Pause(t.s.ctx) {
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
		pauses.Reset()
	}
}

// beginRound returns the watchers that a round serves.
func (t *topic) beginRound() (round []*watcher) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.delayed != nil {
		t.delayed.Stop()
		t.delayed = nil
	}
	for w := range t.watchers {
		if w.state == unconfirmed {
			w.state = confirming
		}
		round = append(round, w)
	}
	return round
}

// endRound asks for another round if a watcher needs one.
func (t *topic) endRound() {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.dispatch()
}

// interval removes the watchers that need no read from a round, and returns what to read for the others.
// upTo is 0 if the read needs a fresh timestamp.
func (t *topic) interval(round *[]*watcher) (since, upTo op.Timestamp) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	*round = slices.DeleteFunc(*round, func(w *watcher) bool { return !t.needsRead(w) })
	since, upTo = op.MaxTimestamp, t.changedAt
	for _, w := range *round {
		since = min(since, w.since)
		if w.state != confirmed {
			upTo = 0
		}
	}
	return since, upTo
}

func (t *topic) has(w *watcher) bool {
	_, waiting := t.watchers[w]
	return waiting
}

// deliver gives the watchers of a round their parts of the page that was read from since. It reports
// whether the page reaches the timestamp of the read, which ends the round.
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
		// The state of a watcher that has left does not show whether changes were missed during the read.
		if complete && w.state == confirming && t.has(w) {
			w.state = confirmed
			t.confirmedAt = cmp.Or(t.confirmedAt, page.TS)
		}
		t.offer(w, page)
	}
	return complete
}

// offer answers a watcher from a page that begins at or before its position, or moves it past the page.
func (t *topic) offer(w *watcher, page *op.Result) {
	from := sort.Search(len(page.Items), func(i int) bool { return page.Items[i].TS > w.since })
	switch {
	case from == len(page.Items):
		w.since = max(w.since, page.TS)
	case !page.Found || from == 0: // The end of a full page would be shorter than the watcher's own page.
		t.answer(w, op.Result{Done: true, Items: page.Items[from:], TS: page.TS})
	}
}

// advance records what a page that was read from since shows about the feed.
func (t *topic) advance(since op.Timestamp, page *op.Result) {
	t.s.readUpTo = max(t.s.readUpTo, page.TS)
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
		w.unwatch()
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
	t.signal() // Makes run switch to the linger timeout.
}
