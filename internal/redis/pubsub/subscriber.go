package pubsub

import (
	"maps"
	"slices"
	"sync/atomic"
)

// Subscriber holds the subscriptions of one client. It is not safe for concurrent use. The caller
// must call Close.
type Subscriber struct {
	// Owner is for the caller's use. Set it and OnLoss before the first subscription.
	Owner any
	// OnLoss is called once if the subscriber may have missed a message, and must disconnect the
	// client. Nothing is delivered afterwards. It must not block or call the hub.
	OnLoss func()

	lost    atomic.Bool
	hub     *Hub
	deliver Deliver
	names   [kinds]map[string]struct{}
}

// Subscriber returns a subscriber without subscriptions.
func (h *Hub) Subscriber(deliver Deliver) *Subscriber {
	s := &Subscriber{hub: h, deliver: deliver}
	for k := range s.names {
		s.names[k] = map[string]struct{}{}
	}
	return s
}

// Subscribe adds a subscription, unless it exists.
func (s *Subscriber) Subscribe(k Kind, name []byte) {
	if s.Has(k, name) {
		return
	}
	n := string(name)
	s.names[k][n] = struct{}{}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	members := h.members[k][n]
	if members == nil {
		members = set{}
		h.members[k][n] = members
	}
	members[s] = struct{}{}
	h.subscriptions.Add(1)
}

// Unsubscribe removes a subscription. Nothing is delivered for it after Unsubscribe returns.
func (s *Subscriber) Unsubscribe(k Kind, name []byte) {
	if !s.Has(k, name) {
		return
	}
	n := string(name)
	delete(s.names[k], n)
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	members := h.members[k][n]
	delete(members, s)
	if len(members) == 0 {
		delete(h.members[k], n)
	}
	h.subscriptions.Add(-1)
}

// Has reports whether the subscription exists.
func (s *Subscriber) Has(k Kind, name []byte) bool {
	_, ok := s.names[k][string(name)]
	return ok
}

// Names returns the sorted subscriptions of a kind.
func (s *Subscriber) Names(k Kind) []string { return slices.Sorted(maps.Keys(s.names[k])) }

// Count returns the number of subscriptions of a kind.
func (s *Subscriber) Count(k Kind) int { return len(s.names[k]) }

// Close removes all subscriptions. It is idempotent.
func (s *Subscriber) Close() {
	for k := range s.names {
		for n := range s.names[k] {
			s.Unsubscribe(Kind(k), []byte(n))
		}
	}
}
