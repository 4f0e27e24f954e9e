package commands

import (
	"context"
	"fmt"
	"strings"

	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/pubsub"
)

const (
	pubsubFlags        = "pubsub noscript loading stale no_multi"
	subscribeSummary   = "Subscribe to channels. The server closes the connection if it may have missed a message."
	pubsubChannelCount = "O(N) where N is the number of channels"
)

func pubsubRows() []Command {
	rows := []Command{
		{Name: "subscribe", Arity: -2, Flags: pubsubFlags, Syntax: "channel [channel ...]", Since: "2.0.0",
			Summary: subscribeSummary, parse: parseSubscribe(pubsub.Channel)},
		{Name: "psubscribe", Arity: -2, Flags: pubsubFlags, Syntax: "pattern [pattern ...]", Since: "2.0.0",
			parse: parseSubscribe(pubsub.Pattern), Summary: "Subscribe to all channels that match the patterns."},
		{Name: "ssubscribe", Arity: -2, Flags: pubsubFlags, Syntax: "shardchannel [shardchannel ...]", Since: "7.0.0",
			parse:   parseSubscribe(pubsub.Shard),
			Summary: "Subscribe to shard channels. They are a separate namespace and work on any node."},
		{Name: "unsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[channel [channel ...]]", Since: "2.0.0",
			parse: parseUnsubscribe(pubsub.Channel), Summary: "Unsubscribe from the given channels, or from all."},
		{Name: "punsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[pattern [pattern ...]]", Since: "2.0.0",
			parse: parseUnsubscribe(pubsub.Pattern), Summary: "Unsubscribe from the given patterns, or from all."},
		{Name: "sunsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[shardchannel [shardchannel ...]]", Since: "7.0.0",
			parse: parseUnsubscribe(pubsub.Shard), Summary: "Unsubscribe from the given shard channels, or from all."},
		{Name: "publish", Arity: 3, Flags: "pubsub loading stale fast", Syntax: "channel message", Since: "2.0.0",
			Complexity: "O(N+M) where N is the number of subscribers and M the number of patterns", parse: parsePublish(false),
			Summary: "Send a message to the subscribers on all nodes. Returns the number of receivers. " +
				"Inside a transaction or script, the message is sent after the commit."},
		{Name: "spublish", Arity: 3, Flags: "pubsub loading stale fast", Syntax: "shardchannel message", Since: "7.0.0",
			Complexity: linear("subscribers"), parse: parsePublish(true),
			Summary: "Like PUBLISH, for a shard channel."},
		{Name: "pubsub", Arity: -2, Flags: "pubsub loading stale", Since: "2.8.0",
			Summary: "Inspect the subscriptions of the cluster. On the cluster port, inspect only those on this node.", Sub: []Command{
				{Name: "channels", Arity: -2, Syntax: "[pattern]", Since: "2.8.0",
					Complexity: pubsubChannelCount, parse: parsePubsubChannels(pubsub.Channel),
					Summary: "List the channels that have subscribers."},
				{Name: "numsub", Arity: -2, Syntax: "[channel [channel ...]]", Since: "2.8.0",
					Complexity: pubsubChannelCount, parse: parsePubsubNumsub(pubsub.Channel),
					Summary: "Count the subscribers of each channel, without pattern subscribers."},
				{Name: "numpat", Arity: 2, Since: "2.8.0", parse: parsePubsubNumpat,
					Summary: "Count the distinct subscribed patterns."},
				{Name: "shardchannels", Arity: -2, Syntax: "[pattern]", Since: "7.0.0",
					Complexity: pubsubChannelCount, parse: parsePubsubChannels(pubsub.Shard),
					Summary: "List the shard channels that have subscribers."},
				{Name: "shardnumsub", Arity: -2, Syntax: "[shardchannel [shardchannel ...]]",
					Since: "7.0.0", Complexity: pubsubChannelCount, parse: parsePubsubNumsub(pubsub.Shard),
					Summary: "Count the subscribers of each shard channel."},
				{Name: "help", Arity: 2, Flags: "loading stale", Categories: "slow", Since: "6.2.0", Summary: helpSummary, parse: parseHelp},
			}},
	}
	return grouped("pubsub", "pubsub", rows)
}

// parseSubscribe returns a run request, which executes on its own, so that later pipelined commands
// see the new subscriptions.
func parseSubscribe(kind pubsub.Kind) func(p *parser) request {
	return func(p *parser) request {
		names := takeChannels(p)
		return request{run: func(_ context.Context, c *call) error {
			if err := c.s.pubsub.checkLimit(kind, names); err != nil {
				return err
			}
			for _, name := range names {
				c.s.pubsub.subscribe(kind, name)
				c.confirmSubscription(kind, "subscribe", name)
			}
			return nil
		}}
	}
}

func parseUnsubscribe(kind pubsub.Kind) func(p *parser) request {
	return func(p *parser) request {
		names := takeChannels(p)
		all := len(names) == 0
		return request{run: func(_ context.Context, c *call) error {
			if all {
				names = c.s.pubsub.names(kind)
			}
			for _, name := range names {
				c.s.pubsub.unsubscribe(kind, name)
				c.confirmSubscription(kind, "unsubscribe", name)
			}
			if len(names) == 0 {
				c.confirmSubscription(kind, "unsubscribe", nil)
			}
			return nil
		}}
	}
}

// takeChannels consumes all remaining arguments. As in Redis, a channel name may be empty.
func takeChannels(p *parser) [][]byte {
	all := p.words()
	for _, a := range all {
		checkChannel(p, a)
	}
	return all
}

func checkChannel(p *parser, a []byte) {
	if len(a) > p.h.limits.NameBytes {
		p.fail("ERR " + tooLarge("channel", p.h.limits.NameBytes))
	}
}

// confirmSubscription writes the confirmation for one channel. name is nil if there was no
// subscription.
func (c *call) confirmSubscription(kind pubsub.Kind, verb string, name []byte) {
	c.w.Push(3)
	c.w.BulkString([...]string{"", "p", "s"}[kind] + verb)
	if name == nil {
		c.w.Null()
	} else {
		c.w.Bulk(name)
	}
	c.w.Int(int64(c.s.pubsub.confirmationCount(kind)))
}

func parsePublish(shard bool) func(p *parser) request {
	return func(p *parser) request {
		m := pubsub.Message{Shard: shard, Channel: p.next(), Payload: p.value()}
		checkChannel(p, m.Channel)
		remote := func() int { return 0 } // As in Redis Cluster, the cluster port counts one node.
		if !p.s.conn.Cluster {
			remote = p.s.pubsub.remote.Prepare(p.h.hub, m)
		}
		return request{effect: affectsClients, local: func(c *call) { c.publish(m, remote) }}
	}
}

// publish sends m, or defers it until the surrounding transaction commits. It replies with the
// number of receivers. A transaction counts only those on this node, because it must not keep its keys
// from others while it waits for every node.
func (c *call) publish(m pubsub.Message, remote func() int) {
	if !c.inTxn {
		receivers := remote() // first, because a receiver may unsubscribe as soon as it has the message
		receivers += c.s.h.hub.Publish(m)
		c.w.Int(int64(receivers))
		return
	}
	if !c.s.pubsub.addToOutbox(m) {
		c.w.Error("ERR " + tooLarge("transaction's messages", c.s.h.limits.QueuedBytes))
		return
	}
	c.w.Int(int64(c.s.h.hub.Receivers(m)))
}

func messageBytes(m *pubsub.Message) int { return 64 + len(m.Channel) + len(m.Payload) }

func parsePubsubChannels(kind pubsub.Kind) func(p *parser) request {
	return func(p *parser) request {
		var pattern []byte
		if p.more() {
			pattern = p.pattern()
		}
		rejectExtraArgs(p, "pubsub")
		return request{run: func(ctx context.Context, c *call) error {
			names, err := c.s.subscribedNames(ctx, kind, pattern)
			if err == nil {
				writeStrings(c.w, names)
			}
			return err
		}}
	}
}

// subscribedNames returns the channels or patterns that have subscribers. Cluster clients combine
// the replies of all nodes, so on the cluster port a node reports only its own.
func (s *Session) subscribedNames(ctx context.Context, kind pubsub.Kind, match []byte) ([]string, error) {
	if s.conn.Cluster {
		return s.h.hub.Names(kind, match), nil
	}
	names, err := s.h.hub.ClusterNames(ctx, kind, match)
	return names, interruptedQuery(err)
}

// subscriberCounts returns the number of subscribers of each channel, on the same nodes as
// subscribedNames.
func (s *Session) subscriberCounts(ctx context.Context, kind pubsub.Kind, names [][]byte) ([]int, error) {
	if s.conn.Cluster {
		return s.h.hub.MembersOf(kind, names), nil
	}
	counts, err := s.h.hub.ClusterMembers(ctx, kind, names)
	return counts, interruptedQuery(err)
}

// interruptedQuery converts the context error of a query, which changes nothing, to TRYAGAIN.
func interruptedQuery(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: the request ended before all nodes had replied: %v", router.ErrTryAgain, err)
}

// rejectExtraArgs fails if arguments remain that the subcommand's arity allowed.
func rejectExtraArgs(p *parser, container string) {
	if p.more() {
		p.fail(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s'. Try %s HELP.", p.row.Name,
			strings.ToUpper(container)))
	}
}

func parsePubsubNumsub(kind pubsub.Kind) func(p *parser) request {
	return func(p *parser) request {
		names := p.words()
		return request{run: func(ctx context.Context, c *call) error {
			counts, err := c.s.subscriberCounts(ctx, kind, names)
			if err != nil {
				return err
			}
			c.w.Array(2 * len(names)) // an array in RESP3 too, as in Redis
			for i, n := range names {
				c.w.Bulk(n)
				c.w.Int(int64(counts[i]))
			}
			return nil
		}}
	}
}

func parsePubsubNumpat(*parser) request {
	return request{run: func(ctx context.Context, c *call) error {
		patterns, err := c.s.subscribedNames(ctx, pubsub.Pattern, nil)
		if err == nil {
			c.w.Int(int64(len(patterns)))
		}
		return err
	}}
}

// allowedWhileSubscribed reports whether a subscribed RESP2 client may execute the command.
func (c *Command) allowedWhileSubscribed() bool {
	switch c.Name {
	case "ping", "quit", "reset":
		return true
	}
	return strings.HasSuffix(c.Name, "subscribe")
}

func subscribedModeError(row *Command) string {
	return "ERR Can't execute '" + row.fullName() +
		"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
}
