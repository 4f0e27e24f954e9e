package watch

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/net/longpoll"
)

const (
	// pollTimeout is how long a poll waits at the other node.
	pollTimeout = 10 * time.Second
	// updateBatch is the maximum number of prefixes in one update.
	updateBatch = 256
)

// client registers this node's watched prefixes at every other node. It has subscriptions only
// while a prefix is watched.
type client struct {
	deps  Deps
	polls *longpoll.Pool

	mu            sync.Mutex // Guards the fields below and those of the subscriptions.
	lastID        uint64
	topics        map[uint64]*topic
	subscriptions map[*subscription]struct{}
}

// subscription is the client's subscription to one node.
type subscription struct {
	*longpoll.Subscription
	c       *client
	open    bool           // The first update has succeeded.
	pending []registration // Not yet acknowledged by the other node.
	removed []uint64       // Sent with the next poll.
}

// registration is a prefix that the other node has not acknowledged yet. The prefix's topic must
// read after the acknowledgement, because the node does not report earlier changes.
type registration struct {
	id uint64
	// acked holds back the topic's first read. If it is nil, the topic is notified instead.
	acked *sync.WaitGroup
}

func newClient(ctx context.Context, self string, deps Deps) *client {
	c := &client{deps: deps, topics: map[uint64]*topic{}, subscriptions: map[*subscription]struct{}{}}
	c.polls = longpoll.NewClient(self).NewPool(ctx, c.nodes, c.subscribe)
	return c
}

func (c *client) nodes() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.topics) == 0 {
		return nil
	}
	return c.deps.Others()
}

// subscribe starts a subscription with all watched prefixes.
func (c *client) subscribe(sub *longpoll.Subscription) longpoll.Subscriber {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &subscription{Subscription: sub, c: c}
	for id := range c.topics {
		s.pending = append(s.pending, registration{id: id})
	}
	c.subscriptions[s] = struct{}{}
	return s
}

// add registers a prefix at the other nodes and returns its ID. When add returns, each node has
// either acknowledged the prefix, or the topic is notified once it does.
func (c *client) add(t *topic) (id uint64) {
	var acked sync.WaitGroup
	c.mu.Lock()
	c.lastID++
	id = c.lastID
	c.topics[id] = t
	for s := range c.subscriptions {
		r := registration{id: id}
		if s.open { // A node that may be down must not delay the first read.
			r.acked = &acked
			acked.Add(1)
		}
		s.pending = append(s.pending, r)
		s.Flush()
	}
	c.mu.Unlock()
	c.polls.Sync()
	acked.Wait()
	return id
}

func (c *client) remove(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.topics, id)
	for s := range c.subscriptions {
		s.removed = append(s.removed, id)
	}
}

// Send registers one batch of pending prefixes.
func (s *subscription) Send(ctx context.Context, first bool) error {
	req := updateRequest{session: s.ID, first: first}
	s.c.mu.Lock()
	n := min(len(s.pending), updateBatch)
	for _, r := range s.pending[:n] {
		if t := s.c.topics[r.id]; t != nil {
			req.queries = append(req.queries, watchedQuery{r.id, t.query, t.began})
		}
	}
	s.c.mu.Unlock()
	if n == 0 && !first {
		return nil
	}
	_, err := updateMethod.Call(ctx, s.c.deps.Endpoint, s.Server, s.c.deps.Router.AttemptTimeout(), req)
	if err == nil {
		s.acknowledge(n)
	}
	return err
}

// acknowledge completes the first n pending registrations.
func (s *subscription) acknowledge(n int) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.open = true
	for _, r := range s.pending[:n] {
		switch t := s.c.topics[r.id]; {
		case r.acked != nil:
			r.acked.Done()
		case t != nil:
			t.notify(notification{missed: true})
		default: // A poll with the removal may have overtaken the update, so send it again.
			s.removed = append(s.removed, r.id)
		}
	}
	if s.pending = s.pending[n:]; len(s.pending) > 0 {
		s.Flush()
	}
}

// Poll waits for changes at the other node and notifies their topics.
func (s *subscription) Poll(ctx context.Context, _ uint64) error {
	s.c.mu.Lock()
	req := pollRequest{session: s.ID, timeout: pollTimeout, removed: s.removed}
	s.removed = nil
	s.c.mu.Unlock()
	response, err := pollMethod.Call(ctx, s.c.deps.Endpoint, s.Server, pollTimeout+s.c.deps.Router.AttemptTimeout(), req)
	s.c.notify(response)
	return err
}

// notify passes the notifications of a session to their topics.
func (c *client) notify(r pollResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range r.notifications {
		if t := c.topics[n.id]; t != nil {
			t.notify(n)
		}
	}
}

// OnLost releases the topics that wait in add. The next subscription to the node notifies every
// topic, which covers the changes that this one missed.
func (s *subscription) OnLost(error, bool) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	delete(s.c.subscriptions, s)
	for _, r := range s.pending {
		if r.acked != nil {
			r.acked.Done()
		}
	}
}
