// Package invalidation reports to a listener which keys change anywhere in the cluster. Client-side
// caching (CLIENT TRACKING) is built on it.
//
// The listener's node has a long-poll subscription to every node, including itself. Each node
// reports all keys that change in the partitions that it leads.
//
// Guarantee: at most stalenessBound (plus checkInterval) after a change is acknowledged, the
// listener gets Changed for its key, or Lost. Both calls come after the change is readable. A cache
// that records a key before it reads the key therefore learns of every later change.
//
// A broken connection does not reveal every missed change: a deposed leader may keep answering. So
// responses carry leadership proofs. A proof states that the node led a partition at some moment
// after the request was sent, and that every change acknowledged before that moment, in this
// session and term, is in this response or an earlier one. The guarantee follows from four rules:
//
//  1. A proof with the same session, term and range as the previous one continues it, so no change
//     was missed between them. Any other proof follows a gap (a new leader, a lost session, a
//     split), and causes Lost. Only the gaps before Follow returns do not, because the listener has
//     recorded no key yet.
//  2. A partition is covered as of the time at which its last proof was requested. While the ranges
//     covered within the bound do not span the key space, Lost is called repeatedly. The cause does
//     not matter: a dead, deposed or unreachable leader, or a node without this RPC.
//  3. A transaction may be acknowledged once its record is committed, but its other keys change
//     only when their intents are resolved. So each proof also reports the keys that have intents.
//  4. An expired key is deleted by a log entry, which is a change like any other.
package invalidation

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
)

const (
	// stalenessBound is the longest time for which a change can go unreported.
	stalenessBound = 3 * time.Second
	// checkInterval is how often coverage is checked. It adds to stalenessBound.
	checkInterval = 250 * time.Millisecond
	// pollTimeout is how long a poll waits at the other node, and responseTimeout is how much
	// longer the client waits for the response.
	pollTimeout     = 500 * time.Millisecond
	responseTimeout = time.Second
	// startTimeout limits how long Follow waits for the first proofs.
	startTimeout = 2 * time.Second
	// pollGap is the pause between two polls, which batches the keys that change meanwhile.
	pollGap = 2 * time.Millisecond
)

// Listener receives invalidations. Its methods are called concurrently and must not block.
type Listener interface {
	// Changed reports keys that may have changed.
	Changed(keys []string)
	// Lost reports that any key may have changed.
	Lost()
	// Flushed reports that a flush command has removed keys. It replaces Lost if this node has a replica
	// of an affected partition.
	Flushed()
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Endpoint *rpc.Endpoint
	// Mono reads the monotonic clock.
	Mono func() time.Duration
	// Others returns the IDs of the other nodes. It must not block.
	Others func() []string
	// Replicas returns the local replicas.
	Replicas func() []*partition.Replica
}

// Service runs a node's listener, and reports local changes to the listeners of all nodes.
type Service struct {
	self     string
	deps     Deps
	client   *longpoll.Client
	sessions *longpoll.Server[*session]

	ctx     context.Context
	cancel  context.CancelFunc
	running taskgroup.Group
}

// New returns the service of the node with the given ID and registers its RPC handler.
func New(self string, deps Deps) *Service {
	s := &Service{self: self, deps: deps, client: longpoll.NewClient(self), sessions: longpoll.NewServer(sessionTTL, newSession, nil)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	pollMethod.Handle(deps.Endpoint, s.handlePoll)
	return s
}

// Close stops all listeners and waits for the service's goroutines.
func (s *Service) Close() {
	s.cancel()
	s.sessions.Close()
	s.running.Wait()
}

// Follow reports changes to l until stop is called. stop waits for the calls of l in flight.
// Without a listener in the cluster, the service sends no messages.
//
// Follow returns when proofs cover the key space, and the guarantee holds for the keys that are recorded
// after that. If a partition has no reachable leader, Follow returns after startTimeout, and l gets Lost
// when that partition's first proof arrives.
func (s *Service) Follow(l Listener) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	f := &follower{s: s, ctx: ctx, listener: l, coverage: coverage{}, lostAt: s.deps.Mono(), covered: make(chan struct{}, 1)}
	done := make(chan struct{})
	s.running.Go(func() {
		defer close(done)
		f.run()
	})
	f.awaitCoverage()
	return func() {
		cancel()
		<-done
	}
}

// follower holds the state of one Follow call.
type follower struct {
	s        *Service
	ctx      context.Context
	listener Listener
	covered  chan struct{} // Receives a value if the coverage is complete before started is set.

	mu       sync.Mutex // Guards the fields below. It is not held while the listener runs.
	coverage coverage
	lostAt   time.Duration // The monotonic time of the last Lost call.
	started  bool          // Follow is about to return, or has returned.
}

// awaitCoverage waits for the first proofs of all partitions, and then marks the follower as started.
func (f *follower) awaitCoverage() {
	timeout := time.NewTimer(startTimeout)
	defer timeout.Stop()
	select {
	case <-f.covered:
	case <-timeout.C:
	case <-f.ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.started = true
}

// addProofs records the proofs of a response. It reports whether the listener may have missed changes.
func (f *follower) addProofs(from *longpoll.Subscription, resp *pollResponse) (gap bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	gap = f.coverage.update(from.Server, from.ID.Number, resp.requestedAt, resp.proofs)
	if !f.started && f.coverage.complete(0) {
		notify.Send(f.covered)
	}
	return gap && f.started
}

// run keeps a subscription to every node, and calls Lost while coverage is incomplete.
func (f *follower) run() {
	pool := f.s.client.NewPool(f.ctx,
		func() []string { return append(f.s.deps.Others(), f.s.self) },
		func(sub *longpoll.Subscription) longpoll.Subscriber { return &subscription{sub, f} })
	defer pool.Close()
	for ok := true; ok; ok = clock.Pause(f.ctx, checkInterval) {
		pool.Sync()
		if f.overdue() {
			f.reportLost()
		}
	}
}

// overdue reports whether neither a proof nor Lost has covered some range within the bound.
func (f *follower) overdue() bool {
	since := f.s.deps.Mono() - stalenessBound
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lostAt <= since && !f.coverage.complete(since)
}

func (f *follower) reportLost() {
	f.mu.Lock()
	f.lostAt = f.s.deps.Mono()
	f.mu.Unlock()
	f.listener.Lost()
}

// subscription is a follower's subscription to one node.
type subscription struct {
	*longpoll.Subscription
	f *follower
}

// Send opens the session with a first poll. This protocol has no other updates.
func (s *subscription) Send(ctx context.Context, first bool) error { return s.poll(ctx, first) }

func (s *subscription) Poll(ctx context.Context, _ uint64) error {
	if !clock.Pause(ctx, pollGap) {
		return ctx.Err()
	}
	return s.poll(ctx, false)
}

// OnLost reports Lost if the node leads a partition, because the keys that the session had recorded will
// never be delivered. If it has become a leader without a proof of that, rule 1 or 2 applies.
func (s *subscription) OnLost(error, bool) {
	s.f.mu.Lock()
	led := s.f.coverage.drop(s.Server)
	s.f.mu.Unlock()
	if led && s.f.ctx.Err() == nil {
		s.f.reportLost()
	}
}

func (s *subscription) poll(ctx context.Context, first bool) (err error) {
	service := s.f.s
	req := pollRequest{session: s.ID, first: first, sentAt: service.deps.Mono(), timeout: pollTimeout}
	var resp pollResponse
	if s.Server == service.self {
		resp, err = service.handlePoll(ctx, req)
	} else {
		resp, err = pollMethod.Call(ctx, service.deps.Endpoint, s.Server, pollTimeout+responseTimeout, req)
	}
	if err == nil {
		s.deliver(&resp)
	}
	return err
}

// deliver passes a response to the listener. The keys go first, because the proofs assert that all
// keys were delivered.
func (s *subscription) deliver(resp *pollResponse) {
	if len(resp.keys) > 0 {
		s.f.listener.Changed(resp.keys)
	}
	lost := resp.overflow
	if resp.proved {
		lost = s.f.addProofs(s.Subscription, resp) || lost
	}
	switch {
	case resp.flushed:
		s.f.listener.Flushed()
	case lost:
		s.f.reportLost()
	}
}
