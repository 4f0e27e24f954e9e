package commands

import (
	"context"
	"fmt"
	"sync/atomic"

	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
)

// sessionPubSub holds the subscriptions of a session and the messages that its open transaction has
// published. Messages reach the client through Conn.Push. A RESP2 client cannot distinguish them
// from replies, so it may send only a few commands while it is subscribed.
type sessionPubSub struct {
	s           *Session
	sub         *pubsub.Subscriber // nil until the first subscription
	counts      [3]atomic.Int32    // subscription counts by pubsub.Kind, for other goroutines
	outbox      []pubsub.Message   // messages to publish when the transaction commits
	outboxBytes int                // size of outbox in bytes
	remote      pubsub.RemoteCounter
}

// checkLimit returns an error if subscribing to names would exceed the subscription limit. It
// creates the subscriber on first use.
func (ps *sessionPubSub) checkLimit(kind pubsub.Kind, names [][]byte) error {
	if ps.sub == nil {
		ps.sub = ps.s.h.hub.Subscriber(ps.deliver)
		ps.sub.Owner, ps.sub.OnLoss = ps.s, ps.s.kill
	}
	fresh := map[string]struct{}{}
	for _, name := range names {
		if !ps.sub.Has(kind, name) {
			fresh[string(name)] = struct{}{}
		}
	}
	if limit := ps.s.h.Limits.Subscriptions; len(fresh) > 0 && ps.total()+len(fresh) > limit {
		return resp.Error(fmt.Sprintf("ERR too many subscriptions (limit %d)", limit))
	}
	return nil
}

// subscribe adds a subscription. The caller must have called checkLimit.
func (ps *sessionPubSub) subscribe(kind pubsub.Kind, name []byte) {
	ps.sub.Subscribe(kind, name)
	ps.counts[kind].Store(int32(ps.sub.Count(kind)))
}

func (ps *sessionPubSub) unsubscribe(kind pubsub.Kind, name []byte) {
	if ps.sub == nil {
		return
	}
	ps.sub.Unsubscribe(kind, name)
	ps.counts[kind].Store(int32(ps.sub.Count(kind)))
	ps.s.drainPushes()
}

func (ps *sessionPubSub) names(kind pubsub.Kind) (names [][]byte) {
	if ps.sub == nil {
		return nil
	}
	for _, n := range ps.sub.Names(kind) {
		names = append(names, []byte(n))
	}
	return names
}

// count returns the number of channels plus patterns, or of shard channels alone, as a confirmation
// shows it. Any goroutine may call count and total.
func (ps *sessionPubSub) count(kind pubsub.Kind) int {
	if kind == pubsub.Shard {
		return int(ps.counts[kind].Load())
	}
	return int(ps.counts[pubsub.Channel].Load() + ps.counts[pubsub.Pattern].Load())
}

func (ps *sessionPubSub) total() int { return ps.count(pubsub.Channel) + ps.count(pubsub.Shard) }

// unsubscribeAll ends all subscriptions without confirmations.
func (ps *sessionPubSub) unsubscribeAll() {
	if ps.sub == nil {
		return
	}
	ps.sub.Close()
	for k := range ps.counts {
		ps.counts[k].Store(0)
	}
}

// deliver pushes a message to the client. It runs on the publisher's goroutine.
func (ps *sessionPubSub) deliver(m *pubsub.Message, pattern []byte) {
	if ps.s.Conn.Push == nil {
		return
	}
	name := m.Channel
	if pattern != nil {
		name = pattern
	}
	if !ps.s.auth.maySubscribe(name, pattern != nil) { // permission was just revoked
		ps.s.kill()
		return
	}
	ps.s.Conn.Push(func(w *resp.Writer) {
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

// subscribedInRESP2 reports whether the client is subscribed and cannot distinguish replies from
// messages.
func (ps *sessionPubSub) subscribedInRESP2(w *resp.Writer) bool {
	return ps.sub != nil && w.Proto() == resp.RESP2 && ps.total() > 0
}

// addToOutbox keeps m until the transaction commits. It returns false if the outbox is full.
func (ps *sessionPubSub) addToOutbox(m pubsub.Message) bool {
	if len(ps.outbox) == 0 {
		ps.outboxBytes = 0
	}
	bytes := m.Size()
	if ps.outboxBytes+bytes > ps.s.h.Limits.QueuedBytes {
		return false
	}
	ps.outboxBytes += bytes
	ps.outbox = append(ps.outbox, m)
	return true
}

// truncateOutbox keeps only the first n messages.
func (ps *sessionPubSub) truncateOutbox(n int) {
	for i := n; i < len(ps.outbox); i++ {
		ps.outboxBytes -= ps.outbox[i].Size()
	}
	clear(ps.outbox[n:])
	ps.outbox = ps.outbox[:n]
}

// publishOutbox sends the messages of a committed transaction.
func (ps *sessionPubSub) publishOutbox() {
	for _, m := range ps.outbox {
		ps.s.h.hub.Publish(m)
	}
	ps.outbox = nil
}

// subscribedNames returns the channels or patterns that have subscribers. Cluster clients combine
// the replies of all nodes, so on the cluster port a node reports only its own.
func (ps *sessionPubSub) subscribedNames(ctx context.Context, kind pubsub.Kind, match []byte) ([]string, error) {
	if ps.s.Conn.Cluster {
		return ps.s.h.hub.Names(kind, match), nil
	}
	names, err := ps.s.h.hub.ClusterNames(ctx, kind, match)
	return names, interruptedQuery(err)
}

// subscriberCounts returns the number of subscribers of each channel, on the same nodes as
// subscribedNames.
func (ps *sessionPubSub) subscriberCounts(ctx context.Context, kind pubsub.Kind, names [][]byte) ([]int, error) {
	if ps.s.Conn.Cluster {
		return ps.s.h.hub.MembersOf(kind, names), nil
	}
	counts, err := ps.s.h.hub.ClusterMembers(ctx, kind, names)
	return counts, interruptedQuery(err)
}

// interruptedQuery converts the context error of a query, which changes nothing, to TRYAGAIN.
func interruptedQuery(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: the request ended before all nodes had replied: %v", router.ErrTryAgain, err)
}
