// Package watch implements blocking reads of the change feed, for KCHANGES ... BLOCK and KWATCH.
//
// Watchers with the same query share a topic. A topic registers in a session at every node, its own
// included, because each node reports only the changes of the partitions that it leads.
//
// A notification has the timestamp of the latest change. If the query lies in one partition, it usually
// has the changes too, as a page that the leader has read from its applied state. The topic passes that
// page on without asking a quorum. Otherwise the topic reads at the notified timestamp.
//
// A page states which interval it covers, so no notification can make a watcher skip a change. A spurious
// one costs one read, and a lost subscription is repaired by one read after it is opened again.
package watch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Router reads pages of the change feed.
type Router interface {
	Changes(context.Context, *op.Changes) op.Outcome
	ChangesUpTo(context.Context, *op.Changes, op.Timestamp) op.Outcome
	AppliedChanges(*op.Changes) (op.Result, bool)
	AttemptTimeout() time.Duration
	Covers(o *op.Changes, partition uint32) bool
	Leaders() *router.LeaderMonitor
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Router   Router
	Endpoint *rpc.Endpoint
	// Others returns the IDs of the other nodes. It must not block.
	Others func() []string
	// HistoryRetention is the least that the safe point trails the present.
	HistoryRetention time.Duration
	// CurrentRetention returns the retention that is set now. It must not block.
	CurrentRetention func() time.Duration
}

// Service runs the watchers of one node, and notifies other nodes of changes that they watch.
type Service struct {
	router Router
	index  *prefixIndex
	client *client
	server *server
	turns  turns
	local  *session // The session of this node's own topics.
	// refresh is the least time after which a topic reads without a notification, so that the safe point
	// does not overtake its position.
	refresh time.Duration
	// retention is the last result of Deps.CurrentRetention, or 0.
	retention atomic.Int64

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // Added to under mu.

	mu     sync.Mutex // Guards the fields below and those of the topics.
	topics map[query]*topic
	// readUpTo is the greatest position that a page has had.
	readUpTo op.Timestamp
	// stopOutages ends the calls of failTopics, which run while there are topics.
	stopOutages func()
}

var errStopping = fmt.Errorf("%w: the node is stopping", router.ErrTryAgain)

// New returns the service of the node with the given ID and registers its RPC handlers.
func New(self string, deps Deps) *Service {
	s := &Service{
		router:  deps.Router,
		index:   newPrefixIndex(),
		refresh: max(deps.HistoryRetention/10, time.Second),
		turns:   newTurns(),
		topics:  map[query]*topic{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.client = newClient(s.ctx, self, deps)
	s.server = newServer(s.index, s.router)
	changed := make(chan struct{}, 1)
	s.local = newSession(s.index, s.router, func() { notify.Send(changed) })
	s.running.Go(func() { s.pollLocal(changed) })
	s.running.Go(func() { s.followRetention(deps.CurrentRetention) })
	updateMethod.Handle(deps.Endpoint, s.server.handleUpdate)
	pollMethod.Handle(deps.Endpoint, s.server.handlePoll)
	return s
}

// pollLocal notifies the topics of the changes that this node reports, until the service is closed.
func (s *Service) pollLocal(changed <-chan struct{}) {
	for {
		select {
		case <-changed:
			s.client.notify(s.local.take())
		case <-s.ctx.Done():
			return
		}
	}
}

// Close ends all waits with router.ErrTryAgain and waits for the service's goroutines.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
	s.client.polls.Close()
	s.server.sessions.Close()
}

// Observe notifies the watchers of changes that a local leader has applied. It does not block.
func (s *Service) Observe(changes []mvcc.Change) { s.index.observe(changes) }

// WakeAll notifies the watchers of all prefixes. The node calls it when it starts to lead a range,
// because the previous leader may not have reported its last changes.
func (s *Service) WakeAll() { s.index.wakeAll() }

// MembersChanged subscribes to the nodes that have joined the cluster.
func (s *Service) MembersChanged() { s.client.polls.Sync() }

// Waiting returns the number of waiting watchers.
func (s *Service) Waiting() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.topics {
		n += len(t.watchers)
	}
	return n
}

// Changes returns a page of changes without waiting. See router.Router.Changes.
func (s *Service) Changes(ctx context.Context, o *op.Changes) op.Outcome {
	out := s.router.Changes(ctx, o)
	if out.Err == nil {
		s.mu.Lock()
		s.readUpTo = max(s.readUpTo, out.TS)
		s.mu.Unlock()
	}
	return out
}

// HasRead reports whether a read of this node has reached a position, which is then not in the future.
func (s *Service) HasRead(position op.Timestamp) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return position != 0 && position <= s.readUpTo
}

// AwaitChanges waits in the background for the first page of changes above o.Since, which must not
// be 0 or in the future. It calls then once, from any goroutine; then must not block. The page is empty if the
// deadline of ctx passes. It then has Found set if it may lack changes that preceded the call.
//
// The outcome is router.ErrTryAgain if ctx is cancelled. A leader
// change does not end the wait, but the request timeout without a leader ends it with
// router.ErrClusterDown.
//
// progress, unless it is nil, gets a position up to which there is no change: when a read has first shown that,
// and again at the progress interval. It must not block, and is not called after then.
func (s *Service) AwaitChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), then func(op.Outcome)) {
	s.await(ctx, o, &watcher{since: o.Since, progress: progress, then: then})
}

// ResumeChanges is AwaitChanges for the wait that follows a page, which has ended at o.Since. No request of a client
// precedes it, so its page need not reach the present, and it usually causes no read. progress gets only later positions.
func (s *Service) ResumeChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), then func(op.Outcome)) {
	s.await(ctx, o, &watcher{since: o.Since, resumes: true, progress: progress, reported: o.Since, then: then})
}

func (s *Service) await(ctx context.Context, o *op.Changes, w *watcher) {
	q := queryOf(o)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		w.then(op.Outcome{Err: errStopping})
		return
	}
	t := s.topics[q]
	switch {
	case t == nil:
		t = &topic{s: s, query: q, began: w.since, wake: make(chan struct{}, 1), at: w.since, quietSince: w.since,
			watchers: map[*watcher]struct{}{}}
		s.topics[q] = t
		if len(s.topics) == 1 {
			s.stopOutages = s.router.Leaders().OnOutage(s.failTopics)
		}
		s.running.Go(t.run)
	case !t.admits(w.since):
		read := *o
		s.running.Go(func() { s.catchUp(ctx, read, w.progress, w.then) })
		return
	}
	t.join(w)
	w.unwatch = context.AfterFunc(ctx, func() { t.leave(ctx, w) })
}

// failTopics ends the waits that depend on a partition without a leader.
func (s *Service) failTopics(partition uint32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.topics {
		if len(t.watchers) > 0 && s.router.Covers(t.query.changes(t.at), partition) {
			t.failLocked(op.Outcome{Err: err})
		}
	}
}

// transient reports whether a read failed for a reason that watchers do not see, such as a split.
func transient(err error) bool { return errors.Is(err, router.ErrTryAgain) }

// endOfWait returns the outcome for a watcher whose context is done.
func endOfWait(ctx context.Context, w *watcher) op.Outcome {
	if errors.Is(ctx.Err(), context.Canceled) {
		return op.Outcome{Err: fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain)}
	}
	return op.Outcome{Done: true, TS: w.since, Found: w.state != confirmed}
}
