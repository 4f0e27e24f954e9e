package pubsub

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/glob"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Kind is a namespace of subscriptions.
type Kind uint8

const (
	Channel Kind = iota // SUBSCRIBE
	Pattern             // PSUBSCRIBE: a glob over channels
	Shard               // SSUBSCRIBE: separate channels, which patterns do not match
	kinds
)

// Message is a published message. Its slices must not be modified after it is published.
type Message struct {
	Shard   bool
	Channel []byte
	Payload []byte
	// Origin orders a keyspace event among those of its key. It is nil for other messages.
	Origin *op.Origin
}

// Size estimates the memory that a queued message takes.
func (m *Message) Size() int { return 64 + len(m.Channel) + len(m.Payload) }

func (m *Message) kind() Kind {
	if m.Shard {
		return Shard
	}
	return Channel
}

// Deliver passes a message to a subscriber. pattern is the pattern that matched, or nil for a
// subscription to the channel itself. It must not block or call the hub.
type Deliver func(m *Message, pattern []byte)

type set map[*Subscriber]struct{}

// Hub holds the subscriptions of one node. It is safe for concurrent use.
type Hub struct {
	relay         *Relay // nil on a hub without peers
	received      receiver
	events        eventQueue
	order         eventOrder
	disconnected  atomic.Int64
	peers         rpc.Peers    // set by Connect
	subscriptions atomic.Int64 // the total number of subscriptions; Publish takes no lock at 0

	mu      sync.RWMutex // guards members and is held while messages are delivered
	members [kinds]map[string]set
}

// New returns an empty hub. relay, if not nil, sends its messages to the other nodes.
func New(relay *Relay) *Hub {
	h := &Hub{relay: relay}
	for k := range h.members {
		h.members[k] = map[string]set{}
	}
	h.events.held = map[op.Origin]*eventList{}
	h.events.ctx, h.events.cancel = context.WithCancel(context.Background())
	return h
}

// Close publishes the queued keyspace events and closes the relay. It gives each step flushTimeout.
func (h *Hub) Close() {
	h.flushEvents()
	if h.relay != nil {
		h.relay.Close()
	}
}

// Publish delivers a message locally and forwards it to the other nodes. It returns the number of
// local deliveries. It may wait as Relay.Forward does.
func (h *Hub) Publish(m Message) int {
	n := h.Local(m)
	if h.relay != nil {
		h.relay.Forward(m)
	}
	return n
}

// Local delivers a message to this node's subscribers only, and returns the number of deliveries.
func (h *Hub) Local(m Message) int {
	if m.Origin != nil {
		return h.deliverInOrder(&m)
	}
	return h.deliver(&m)
}

func (h *Hub) deliver(m *Message) int {
	return h.each(m, func(s *Subscriber, pattern []byte) {
		if !s.lost.Load() {
			s.deliver(m, pattern)
		}
	})
}

// Receivers returns the number of local deliveries that a message would cause.
func (h *Hub) Receivers(m Message) int { return h.each(&m, func(*Subscriber, []byte) {}) }

// each calls fn for every subscription that matches a message, and returns their number.
func (h *Hub) each(m *Message, fn func(s *Subscriber, pattern []byte)) (n int) {
	if h.subscriptions.Load() == 0 {
		return 0
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	for s := range h.members[m.kind()][string(m.Channel)] {
		fn(s, nil)
		n++
	}
	if m.Shard {
		return n
	}
	for name, members := range h.members[Pattern] {
		pattern := []byte(name)
		if !glob.Match(pattern, m.Channel) {
			continue
		}
		for s := range members {
			fn(s, pattern)
			n++
		}
	}
	return n
}

// Names returns the sorted names of a kind that have subscribers and match a glob. A nil glob
// matches all names.
func (h *Hub) Names(k Kind, match []byte) []string {
	h.mu.RLock()
	names := slices.Collect(maps.Keys(h.members[k]))
	h.mu.RUnlock()
	names = slices.DeleteFunc(names, func(name string) bool { return match != nil && !glob.Match(match, []byte(name)) })
	slices.Sort(names)
	return names
}

// Each calls fn for every subscription. fn must not block or call the hub.
func (h *Hub) Each(fn func(s *Subscriber, k Kind, name string)) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for k := range h.members {
		for name, members := range h.members[k] {
			for s := range members {
				fn(s, Kind(k), name)
			}
		}
	}
}

// Members returns the number of subscribers of exactly this name.
func (h *Hub) Members(k Kind, name []byte) int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.members[k][string(name)])
}

// MembersOf returns Members for each name.
func (h *Hub) MembersOf(k Kind, names [][]byte) []int {
	counts := make([]int, len(names))
	for i, name := range names {
		counts[i] = h.Members(k, name)
	}
	return counts
}

// Count returns the number of distinct names of a kind that have subscribers.
func (h *Hub) Count(k Kind) int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.members[k])
}
