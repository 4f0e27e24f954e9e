package commands

import (
	"fmt"
	"sync/atomic"

	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
)

// sessionPubSub holds the subscriptions of a session and the messages that its open transaction has
// published. Messages reach the client through Conn.Push. A RESP2 client cannot distinguish them
// from replies, so it may send only a few commands while it is subscribed.
type sessionPubSub struct {
	s      *Session
	sub    *pubsub.Subscriber // nil until the first subscription
	subs   [3]atomic.Int32    // subscription counts by pubsub.Kind, for other goroutines
	outbox []pubsub.Message   // messages to publish when the transaction commits
	held   int                // size of outbox in bytes
}

// room tells whether the client may listen to some more channels.
func (ps *sessionPubSub) room(kind pubsub.Kind, names [][]byte) error {
	if ps.sub == nil {
		ps.sub = ps.s.h.hub.Subscriber(ps.deliver)
		ps.sub.Owner = ps.s
	}
	fresh := map[string]struct{}{}
	for _, name := range names {
		if !ps.sub.Has(kind, name) {
			fresh[string(name)] = struct{}{}
		}
	}
	if limit := ps.s.h.limits.Subscriptions; len(fresh) > 0 && ps.allSubscriptions()+len(fresh) > limit {
		return resp.Error(fmt.Sprintf("ERR too many subscriptions (limit %d)", limit))
	}
	return nil
}

// subscribe begins a subscription for which there is room.
func (ps *sessionPubSub) subscribe(kind pubsub.Kind, name []byte) {
	ps.sub.Subscribe(kind, name)
	ps.subs[kind].Store(int32(ps.sub.Count(kind)))
}

// unsubscribe ends a subscription.
func (ps *sessionPubSub) unsubscribe(kind pubsub.Kind, name []byte) {
	if ps.sub == nil {
		return
	}
	ps.sub.Unsubscribe(kind, name)
	ps.subs[kind].Store(int32(ps.sub.Count(kind)))
	ps.s.collect()
}

func (ps *sessionPubSub) subscriptions(kind pubsub.Kind) (names [][]byte) {
	if ps.sub == nil {
		return nil
	}
	for _, n := range ps.sub.Names(kind) {
		names = append(names, []byte(n))
	}
	return names
}

// subscribed is the number that a confirmation tells: channels and patterns together, shard channels apart.
func (ps *sessionPubSub) subscribed(kind pubsub.Kind) int {
	switch {
	case ps.sub == nil:
		return 0
	case kind == pubsub.Shard:
		return ps.sub.Count(kind)
	}
	return ps.sub.Count(pubsub.Channel) + ps.sub.Count(pubsub.Pattern)
}

func (ps *sessionPubSub) allSubscriptions() int {
	return ps.sub.Count(pubsub.Channel) + ps.sub.Count(pubsub.Pattern) + ps.sub.Count(pubsub.Shard)
}

// dropSubscriptions ends all subscriptions without replies.
func (ps *sessionPubSub) dropSubscriptions() {
	if ps.sub == nil {
		return
	}
	ps.sub.Close()
	for k := range ps.subs {
		ps.subs[k].Store(0)
	}
}

// deliver hands a message to the client. It runs on the publisher's goroutine.
func (ps *sessionPubSub) deliver(m *pubsub.Message, pattern []byte) {
	if ps.s.conn.Push == nil {
		return
	}
	heard := m.Channel
	if pattern != nil {
		heard = pattern
	}
	if !ps.s.auth.mayHear(heard, pattern != nil) { // its rights were taken away at this moment
		ps.s.cut()
		return
	}
	ps.s.conn.Push(func(w *resp.Writer) {
		switch {
		case pattern != nil:
			w.Push(4)
			w.BulkString("pmessage")
			w.Bulk(pattern)
		case m.Shard:
			w.Push(3)
			w.BulkString("smessage")
		default:
			w.Push(3)
			w.BulkString("message")
		}
		w.Bulk(m.Channel)
		w.Bulk(m.Payload)
	})
}

// listensInRESP2 tells whether the client is subscribed and can't tell replies from messages.
func (ps *sessionPubSub) listensInRESP2(w *resp.Writer) bool {
	return ps.sub != nil && w.Proto() == resp.RESP2 && ps.allSubscriptions() > 0
}

// hold keeps a message until the transaction has taken effect; false when that would be too many bytes.
func (ps *sessionPubSub) hold(m pubsub.Message) bool {
	if len(ps.outbox) == 0 {
		ps.held = 0
	}
	bytes := heldBytes(&m)
	if ps.held+bytes > ps.s.h.limits.QueuedBytes {
		return false
	}
	ps.held += bytes
	ps.outbox = append(ps.outbox, m)
	return true
}

// takeBack drops the messages that a step has published, down to n.
func (ps *sessionPubSub) takeBack(n int) {
	for i := n; i < len(ps.outbox); i++ {
		ps.held -= heldBytes(&ps.outbox[i])
	}
	clear(ps.outbox[n:])
	ps.outbox = ps.outbox[:n]
}

// publishAll sends what a transaction has published that has taken effect now.
func (ps *sessionPubSub) publishAll() {
	for _, m := range ps.outbox {
		ps.s.h.hub.Publish(m)
	}
	ps.outbox = nil
}
