package pubsub

import (
	"bytes"
	"strings"
)

// Loss describes messages that were dropped, by the common prefix of their channels. The zero value
// describes no message.
type Loss struct {
	any    bool
	prefix []byte
}

// Add extends the loss by a message on a channel. The channel must not be modified afterwards.
func (l *Loss) Add(channel []byte) {
	if !l.any {
		l.any, l.prefix = true, channel
		return
	}
	n := 0
	for n < min(len(l.prefix), len(channel)) && l.prefix[n] == channel[n] {
		n++
	}
	l.prefix = l.prefix[:n]
}

// Empty reports whether no message was lost.
func (l *Loss) Empty() bool { return !l.any }

func (l *Loss) merge(other Loss) {
	if other.any {
		l.Add(other.prefix)
	}
}

// affects reports whether a subscription may match one of the lost messages.
func (l *Loss) affects(k Kind, name string) bool {
	if wildcard := strings.IndexAny(name, `*?[\`); k == Pattern && wildcard >= 0 {
		name = name[:wildcard]
		if bytes.HasPrefix(l.prefix, []byte(name)) {
			return true
		}
	}
	return strings.HasPrefix(name, string(l.prefix))
}

// Lose reports that messages will not be published. It disconnects the subscribers on all nodes that
// may have missed one. It does not block.
func (h *Hub) Lose(l Loss) {
	h.disconnect(l)
	if h.relay != nil {
		h.relay.Lose(l)
	}
}

// disconnect calls OnLoss of this node's subscribers that a loss affects.
func (h *Hub) disconnect(l Loss) {
	if l.Empty() {
		return
	}
	h.Each(func(s *Subscriber, k Kind, name string) {
		if l.affects(k, name) {
			h.lose(s)
		}
	})
}

// lose calls OnLoss of a subscriber, unless it has been called.
func (h *Hub) lose(s *Subscriber) {
	if s.lost.Swap(true) {
		return
	}
	h.disconnected.Add(1)
	if s.OnLoss != nil {
		s.OnLoss()
	}
}

// Disconnected returns the number of subscribers that were disconnected because of a loss.
func (h *Hub) Disconnected() int64 { return h.disconnected.Load() }
