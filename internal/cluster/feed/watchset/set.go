// Package watchset holds the watches of one connection, for KWATCH.
//
// A watch waits for one page at a time, and ends when the client takes that page. If the set keeps its watches, the
// watch instead waits for its next page once the client asks for further events.
//
// The set holds pages only within a budget. It drops any other page, and reads it again once the client has made room.
// That loses nothing, because the watch keeps its position.
package watchset

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// heldBytesMax is the size of the held pages at which a set accepts no further large page. Pages up to
	// smallPageBytes have as much room again, so that they do not queue behind the large ones.
	heldBytesMax   = 4 << 20
	smallPageBytes = 16 << 10
	// recentMilli is the age up to which a position has no backlog worth limiting. A wrong clock affects only that limit.
	recentMilli = 2000
	// holdTime is how long a set holds pages for a client that takes none.
	holdTime = 3 * time.Second
	// entryBytes approximates the memory of a change or an event, apart from its names and values.
	entryBytes = 160
)

// Feed is implemented by watch.Service.
type Feed interface {
	AwaitChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome))
	ResumeChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome))
}

// Event reports on a watch. An error ends the watch, and an empty page only advances it.
type Event[R any] struct {
	Tag     string
	Request R
	// Position is the timestamp up to which the watch had no change.
	Position op.Timestamp
	Outcome  op.Outcome
}

// callKind is the purpose of a call of the feed.
type callKind int

const (
	// following waits for the page of a watch that has little or no backlog.
	following callKind = iota
	// resuming is following after a page that the client has taken.
	resuming
	// catchingUp may read a large backlog, and has a place in the window. It becomes following if there is none.
	catchingUp
	// probing reads no values. It lets a watch without a backlog pass the queue.
	probing
)

// watch is an element of a Set. Its state is the list that contains it:
//
//	list           event                           next list
//	none           its probe finds a backlog       queued
//	queued         the window admits its read      none
//	none           its position advances           advanced
//	advanced       Take                            none
//	none/advanced  its outcome arrives             ready, or queued if the page is dropped
//	ready          holdTime passes without a Take  queued, if it has a page
//	ready          Take                            taken if the set keeps it; otherwise it leaves the set
//	taken          the next Await or Take          none
type watch[R any] struct {
	tag     string
	request R
	query   op.Changes
	list    *list.List
	element *list.Element
	cancel  context.CancelFunc // Ends the call of the feed. It is nil without one.
	kind    callKind           // That of the call.
	outcome *op.Outcome        // Set while the watch is in ready.
	bytes   int                // The size of the page in outcome.
}

func (w *watch[R]) moveTo(l *list.List) {
	if w.list != nil {
		w.list.Remove(w.element)
	}
	w.list, w.element = l, nil
	if l != nil {
		w.element = l.PushBack(w)
	}
}

// Set is the watches of one connection. R is what the caller keeps with each. A Set is safe for concurrent use.
type Set[R any] struct {
	feed  Feed
	total *atomic.Int64
	keeps bool

	// mu guards the fields below and the watches. The feed calls back under its own lock, so the set never calls
	// the feed under mu.
	mu                             sync.Mutex
	watches                        map[string]*watch[R]
	queued, advanced, ready, taken list.List
	window                         window

	account   *memory.Account
	heldBytes int
	paused    bool        // A page was dropped, so the queue stands still until the client asks for events.
	expiry    *time.Timer // Runs while the set holds pages.
	reader    *func()     // Ends the call of Await. It is nil without one.
}

// New returns an empty set. It charges the held pages to account, which it then owns, and counts its watches in total.
// With keeps, a watch outlasts its pages.
func New[R any](feed Feed, account *memory.Account, total *atomic.Int64, keeps bool) *Set[R] {
	s := &Set[R]{feed: feed, account: account, total: total, keeps: keeps, watches: map[string]*watch[R]{}, window: newWindow(account.PoolBytes())}
	s.expiry = time.AfterFunc(holdTime, s.dropPages)
	s.expiry.Stop()
	return s
}

// Len returns the number of watches.
func (s *Set[R]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watches)
}

// Add begins a watch, and returns false if its tag is in use. query.Since must not be 0 or in the future.
func (s *Set[R]) Add(tag string, query op.Changes, request R) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watches[tag] != nil {
		return false
	}
	w := &watch[R]{tag: tag, query: query, request: request}
	s.watches[tag] = w
	s.total.Add(1)
	s.begin(w, following)
	return true
}

// Cancel removes a watch with its pending event, and reports whether it existed.
func (s *Set[R]) Cancel(tag string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[tag]
	if w == nil {
		return false
	}
	s.remove(w)
	s.beginReads()
	return true
}

// Close removes all watches.
func (s *Set[R]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watches {
		s.remove(w)
	}
}

// Requests returns the request of each watch by its tag.
func (s *Set[R]) Requests() map[string]R {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests := make(map[string]R, len(s.watches))
	for tag, w := range s.watches {
		requests[tag] = w.request
	}
	return requests
}

// Fail ends a watch with an error, which replaces its pending event.
func (s *Set[R]) Fail(tag string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watches[tag]; w != nil {
		s.release(w)
		s.setOutcome(w, &op.Outcome{Err: err})
	}
}

var errCancelled = fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain)

// Await calls done once, when a watch has a page or an error, or ctx is done. done must not block. The outcome is
// router.ErrTryAgain if ctx is cancelled. Calls must not overlap.
func (s *Set[R]) Await(ctx context.Context, done func(op.Outcome)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeTaken()
	if s.ready.Len() > 0 {
		done(op.Outcome{})
		return
	}
	var reader func()
	stop := context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.reader == &reader {
			s.wakeReader()
		}
	})
	reader = func() {
		stop()
		if ctx.Err() == context.Canceled {
			done(op.Outcome{Err: errCancelled})
			return
		}
		done(op.Outcome{})
	}
	s.reader = &reader
	s.resume()
}

// Take returns the pending events, up to about maxBytes. The first one may have any size.
func (s *Set[R]) Take(maxBytes int) (events []Event[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeTaken()
	for s.advanced.Len()+s.ready.Len() > 0 {
		next := s.advanced.Front() // These are rare, and busy watches must not keep them waiting.
		if next == nil {
			next = s.ready.Front()
		}
		w := next.Value.(*watch[R])
		maxBytes -= entryBytes + len(w.tag) + w.bytes
		if maxBytes < 0 && len(events) > 0 {
			break
		}
		event := Event[R]{Tag: w.tag, Request: w.request, Position: w.query.Since}
		if w.outcome == nil {
			event.Outcome.TS = w.query.Since
			w.moveTo(nil)
		} else {
			event.Outcome = *w.outcome
			s.passOutcome(w)
		}
		events = append(events, event)
	}
	if s.heldBytes > 0 {
		s.expiry.Reset(holdTime)
	}
	s.resume()
	return events
}

// resume ends the pause. This and the following methods require s.mu unless they lock it.
func (s *Set[R]) resume() {
	s.paused = false
	s.beginReads()
}

// passOutcome moves a watch past the outcome that the client has taken.
func (s *Set[R]) passOutcome(w *watch[R]) {
	if failed := len(w.outcome.Items) == 0; failed || !s.keeps {
		s.remove(w)
		return
	}
	w.query.Since = w.outcome.TS
	s.release(w)
	w.moveTo(&s.taken)
}

// resumeTaken starts the waits that follow the last Take. They did not start then, because the client may cancel such a watch
// before its next request, and the read of a backlog would be wasted.
func (s *Set[R]) resumeTaken() {
	for s.taken.Len() > 0 {
		w := s.taken.Front().Value.(*watch[R])
		w.moveTo(nil)
		s.begin(w, resuming)
	}
}

// begin starts the wait for a watch's next page. The call has the given kind, unless the watch may have a large backlog.
func (s *Set[R]) begin(w *watch[R], kind callKind) {
	recent := w.query.Since >= op.FromUnixMilli(time.Now().UnixMilli()-recentMilli)
	switch {
	case recent && !s.account.UnderPressure():
		s.call(w, kind)
	case s.window.used == 0 && s.mayCatchUp():
		// Without a probe, the read may wait for a partition that has no leader. Such reads must not fill the window.
		s.call(w, catchingUp)
	default:
		s.call(w, probing)
	}
}

func (s *Set[R]) mayCatchUp() bool {
	return !s.paused && s.heldBytes < heldBytesMax && !s.window.full()
}

// beginReads passes as many queued watches to the feed as the window admits.
func (s *Set[R]) beginReads() {
	for s.queued.Len() > 0 && s.mayCatchUp() {
		w := s.queued.Front().Value.(*watch[R])
		w.moveTo(nil)
		s.call(w, catchingUp)
	}
}

// call calls the feed for a watch.
func (s *Set[R]) call(w *watch[R], kind callKind) {
	query := w.query
	await := Feed.AwaitChanges
	switch kind {
	case resuming:
		await = Feed.ResumeChanges
	case catchingUp:
		s.window.used++
	case probing:
		query.KeysOnly, query.Meta, query.Limit = true, false, 1
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.kind, w.cancel = kind, cancel
	progress := func(position op.Timestamp) { s.onProgress(ctx, w, position) }
	done := func(out op.Outcome) { s.onOutcome(ctx, w, &out) }
	go await(s.feed, ctx, &query, progress, done)
}

func (s *Set[R]) onProgress(call context.Context, w *watch[R], position op.Timestamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call.Err() != nil {
		return
	}
	w.query.Since = position
	w.moveTo(&s.advanced)
	if w.kind == probing {
		w.cancel()
		s.call(w, following)
	}
	s.leaveWindow(w)
	s.beginReads()
}

func (s *Set[R]) onOutcome(call context.Context, w *watch[R], out *op.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call.Err() != nil {
		return
	}
	bytes := out.DataBytes() + len(out.Items)*entryBytes
	if w.kind == catchingUp && bytes > 0 {
		s.window.observe(bytes)
	}
	s.release(w)
	switch {
	case len(out.Items) == 0: // an error
		s.setOutcome(w, out)
	case w.kind == probing:
		w.moveTo(&s.queued)
	case s.hold(bytes):
		w.bytes = bytes
		s.setOutcome(w, out)
	default:
		s.requeue(w)
	}
	s.beginReads()
}

// hold adds a page to heldBytes, and returns false if there is no room. A page for which the client waits needs no room,
// because it becomes a reply at once. The client thus makes progress with any budget.
func (s *Set[R]) hold(bytes int) bool {
	room := heldBytesMax
	if bytes <= smallPageBytes {
		room *= 2
	}
	charged := s.heldBytes < room && s.account.TrySpare(memory.Reply, s.heldBytes+bytes)
	if !charged && s.reader == nil {
		return false
	}
	if s.heldBytes == 0 {
		s.expiry.Reset(holdTime)
	}
	s.heldBytes += bytes
	return true
}

// dropPages returns the memory of the held pages to the other clients.
func (s *Set[R]) dropPages() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := s.ready.Front(); e != nil; {
		w := e.Value.(*watch[R])
		e = e.Next()
		if w.bytes > 0 {
			s.release(w)
			s.requeue(w)
		}
	}
}

func (s *Set[R]) requeue(w *watch[R]) {
	w.moveTo(&s.queued)
	s.paused = true
}

func (s *Set[R]) setOutcome(w *watch[R], out *op.Outcome) {
	w.outcome = out
	w.moveTo(&s.ready)
	s.wakeReader()
}

func (s *Set[R]) wakeReader() {
	if s.reader != nil {
		(*s.reader)()
		s.reader = nil
	}
}

// release ends a watch's call of the feed, and discards its outcome.
func (s *Set[R]) release(w *watch[R]) {
	if w.cancel != nil {
		w.cancel()
	}
	s.leaveWindow(w)
	s.heldBytes -= w.bytes
	s.account.Set(memory.Reply, min(s.heldBytes, s.account.Held(memory.Reply)))
	if s.heldBytes == 0 {
		s.expiry.Stop()
	}
	w.cancel, w.outcome, w.bytes = nil, nil, 0
}

func (s *Set[R]) leaveWindow(w *watch[R]) {
	if w.kind == catchingUp {
		s.window.used--
		w.kind = following
	}
}

func (s *Set[R]) remove(w *watch[R]) {
	s.release(w)
	w.moveTo(nil)
	delete(s.watches, w.tag)
	s.total.Add(-1)
}
