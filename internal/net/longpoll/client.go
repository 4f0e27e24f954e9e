package longpoll

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock/backoff"
)

// ErrDone is returned by Subscriber.Poll to end a subscription that is no longer needed.
var ErrDone = errors.New("the subscription is no longer needed")

// A Pool resubscribes with exponential backoff between these bounds.
const (
	minBackoff = time.Millisecond
	maxBackoff = time.Second
)

// Subscriber supplies the payload of one subscription. An error from Send or Poll ends the
// subscription. Each method runs on one goroutine at a time, but Send and Poll run concurrently.
type Subscriber interface {
	// Send sends pending updates to the server. The first call opens the session, and each later
	// call follows a Flush.
	Send(ctx context.Context, first bool) error
	// Poll makes one long poll and delivers its response. Polls are numbered from 1.
	Poll(ctx context.Context, poll uint64) error
	// OnLost is called once, after the last Send and Poll have returned, with the error that ended
	// the subscription. opened reports whether the first Send succeeded. Data that the server had
	// queued or sent may never be delivered.
	OnLost(err error, opened bool)
}

// Client creates the subscriptions of one node.
type Client struct {
	self string
	last atomic.Uint64
}

// NewClient returns a client for the node with the given ID. Session numbers start at the wall
// time in nanoseconds, because a server may still hold a session from before this node restarted.
func NewClient(self string) *Client {
	c := &Client{self: self}
	c.last.Store(uint64(time.Now().UnixNano()))
	return c
}

// Subscription is the client side of one session. It is not reused after the session ends.
type Subscription struct {
	// ID identifies the session in requests.
	ID ID
	// Server is the ID of the node that holds the session.
	Server string

	flush  chan struct{}
	wanted func() bool // If not nil, it is checked before each poll.
}

// Subscribe returns a subscription to a node. Nothing is sent before Run.
func (c *Client) Subscribe(server string) *Subscription {
	return &Subscription{ID: ID{Node: c.self, Number: c.last.Add(1)}, Server: server, flush: make(chan struct{}, 1)}
}

// Flush schedules a call of Send. It does not block.
func (s *Subscription) Flush() { notify.Send(s.flush) }

// Run opens the session and polls until a request fails or ctx is done. It then calls OnLost and
// reports whether the session was opened.
func (s *Subscription) Run(ctx context.Context, sub Subscriber) (opened bool) {
	if err := sub.Send(ctx, true); err != nil {
		sub.OnLost(err, false)
		return false
	}
	ctx, fail := context.WithCancelCause(ctx)
	var sending sync.WaitGroup
	sending.Go(func() { fail(s.sendLoop(ctx, sub)) })
	fail(s.pollLoop(ctx, sub))
	sending.Wait()
	sub.OnLost(context.Cause(ctx), true)
	return true
}

func (s *Subscription) sendLoop(ctx context.Context, sub Subscriber) (err error) {
	for err == nil {
		select {
		case <-s.flush:
			err = sub.Send(ctx, false)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (s *Subscription) pollLoop(ctx context.Context, sub Subscriber) (err error) {
	for poll := uint64(1); err == nil && ctx.Err() == nil; poll++ {
		if s.wanted != nil && !s.wanted() {
			return ErrDone
		}
		err = sub.Poll(ctx, poll)
	}
	return err
}

// Pool keeps one subscription to each node of a changing set, and replaces those that are lost.
type Pool struct {
	client *Client
	nodes  func() []string
	open   func(*Subscription) Subscriber
	loops  *taskgroup.Stopper

	mu     sync.Mutex
	active map[string]bool // The nodes that have a running loop.
}

// NewPool returns a Pool without subscriptions; Sync starts them. nodes returns the current set.
// It may run under the Pool's lock and must not block. open returns the subscriber for a new
// subscription.
func (c *Client) NewPool(ctx context.Context, nodes func() []string, open func(*Subscription) Subscriber) *Pool {
	return &Pool{client: c, nodes: nodes, open: open, loops: taskgroup.NewStopper(ctx), active: map[string]bool{}}
}

// Sync subscribes to the nodes that have joined the set. The subscription to a node that has left
// the set ends after its current poll.
func (p *Pool) Sync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, node := range p.nodes() {
		if !p.active[node] {
			p.active[node] = p.loops.Go(func() { p.maintain(node) })
		}
	}
}

// Close ends all subscriptions and waits for their OnLost calls.
func (p *Pool) Close() { p.loops.Stop() }

func (p *Pool) maintain(node string) {
	for pauses := backoff.New(minBackoff, maxBackoff); p.keep(node); {
		s := p.client.Subscribe(node)
		s.wanted = func() bool { return p.wanted(node) }
		if s.Run(p.loops.Context(), p.open(s)) {
			pauses.Reset()
		}
		pauses.Pause(p.loops.Context())
	}
}

func (p *Pool) wanted(node string) bool {
	return p.loops.Context().Err() == nil && slices.Contains(p.nodes(), node)
}

// keep reports whether the loop for a node continues. If not, it unregisters the loop under the
// same lock, so that a concurrent Sync starts a new one.
func (p *Pool) keep(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.wanted(node) {
		delete(p.active, node)
	}
	return p.active[node]
}
