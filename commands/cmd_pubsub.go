package commands

import (
	"context"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
)

const (
	pubsubFlags        = "pubsub noscript loading stale no_multi"
	subscribeSummary   = "Subscribe to channels. The server closes the connection if it may have missed a message."
	pubsubChannelCount = "O(N) where N is the number of channels"
)

func pubsubRows() []command.Row {
	rows := []command.Row{
		{Name: "subscribe", Arity: -2, Flags: pubsubFlags, Syntax: "channel [channel ...]", Since: "2.0.0",
			Summary: subscribeSummary, Parse: parseSubscribe(pubsub.Channel)},
		{Name: "psubscribe", Arity: -2, Flags: pubsubFlags, Syntax: "pattern [pattern ...]", Since: "2.0.0",
			Parse: parseSubscribe(pubsub.Pattern), Summary: "Subscribe to all channels that match the patterns."},
		{Name: "ssubscribe", Arity: -2, Flags: pubsubFlags, Syntax: "shardchannel [shardchannel ...]", Since: "7.0.0",
			Parse:   parseSubscribe(pubsub.Shard),
			Summary: "Subscribe to shard channels. They are a separate namespace and work on any node."},
		{Name: "unsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[channel [channel ...]]", Since: "2.0.0",
			Parse: parseUnsubscribe(pubsub.Channel), Summary: "Unsubscribe from the given channels, or from all."},
		{Name: "punsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[pattern [pattern ...]]", Since: "2.0.0",
			Parse: parseUnsubscribe(pubsub.Pattern), Summary: "Unsubscribe from the given patterns, or from all."},
		{Name: "sunsubscribe", Arity: -1, Flags: pubsubFlags, Syntax: "[shardchannel [shardchannel ...]]", Since: "7.0.0",
			Parse: parseUnsubscribe(pubsub.Shard), Summary: "Unsubscribe from the given shard channels, or from all."},
		{Name: "publish", Arity: 3, Flags: "pubsub loading stale fast", Syntax: "channel message", Since: "2.0.0",
			Complexity: "O(N+M) where N is the number of subscribers and M the number of patterns", Parse: parsePublish(false),
			Summary: "Send a message to the subscribers on all nodes. Returns the number of receivers. " +
				"Inside a transaction or script, the message is sent after the commit."},
		{Name: "spublish", Arity: 3, Flags: "pubsub loading stale fast", Syntax: "shardchannel message", Since: "7.0.0",
			Complexity: command.Linear("subscribers"), Parse: parsePublish(true),
			Summary: "Like PUBLISH, for a shard channel."},
		{Name: "pubsub", Arity: -2, Flags: "pubsub loading stale", Since: "2.8.0",
			Summary: "Inspect the subscriptions of the cluster. On the cluster port, inspect only those on this node.", Sub: []command.Row{
				{Name: "channels", Arity: -2, Syntax: "[pattern]", Since: "2.8.0",
					Complexity: pubsubChannelCount, Parse: parsePubsubChannels(pubsub.Channel),
					Summary: "List the channels that have subscribers."},
				{Name: "numsub", Arity: -2, Syntax: "[channel [channel ...]]", Since: "2.8.0",
					Complexity: pubsubChannelCount, Parse: parsePubsubNumsub(pubsub.Channel),
					Summary: "Count the subscribers of each channel, without pattern subscribers."},
				{Name: "numpat", Arity: 2, Since: "2.8.0", Parse: parsePubsubNumpat,
					Summary: "Count the distinct subscribed patterns."},
				{Name: "shardchannels", Arity: -2, Syntax: "[pattern]", Since: "7.0.0",
					Complexity: pubsubChannelCount, Parse: parsePubsubChannels(pubsub.Shard),
					Summary: "List the shard channels that have subscribers."},
				{Name: "shardnumsub", Arity: -2, Syntax: "[shardchannel [shardchannel ...]]",
					Since: "7.0.0", Complexity: pubsubChannelCount, Parse: parsePubsubNumsub(pubsub.Shard),
					Summary: "Count the subscribers of each shard channel."},
				{Name: "help", Arity: 2, Flags: "loading stale", Categories: "slow", Since: "6.2.0", Summary: command.HelpSummary, Parse: command.ParseHelp},
			}},
	}
	return command.Grouped("pubsub", "pubsub", rows)
}

// parseSubscribe returns a run request, which executes on its own, so that later pipelined commands
// see the new subscriptions.
func parseSubscribe(kind pubsub.Kind) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		names := takeChannels(p)
		return command.Request{Run: func(_ context.Context, c *command.Call) error {
			s := sessionOf(c.Host)
			if err := s.pubsub.checkLimit(kind, names); err != nil {
				return err
			}
			for _, name := range names {
				s.pubsub.subscribe(kind, name)
				confirmSubscription(c, kind, "subscribe", name)
			}
			return nil
		}}
	}
}

func parseUnsubscribe(kind pubsub.Kind) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		names := takeChannels(p)
		all := len(names) == 0
		return command.Request{Run: func(_ context.Context, c *command.Call) error {
			s := sessionOf(c.Host)
			if all {
				names = s.pubsub.names(kind)
			}
			for _, name := range names {
				s.pubsub.unsubscribe(kind, name)
				confirmSubscription(c, kind, "unsubscribe", name)
			}
			if len(names) == 0 {
				confirmSubscription(c, kind, "unsubscribe", nil)
			}
			return nil
		}}
	}
}

// takeChannels consumes all remaining arguments. As in Redis, a channel name may be empty.
func takeChannels(p *command.Parser) [][]byte {
	all := p.Words()
	for _, a := range all {
		checkChannel(p, a)
	}
	return all
}

func checkChannel(p *command.Parser, a []byte) {
	if len(a) > p.Limits.NameBytes {
		p.Fail("ERR " + command.TooLarge("channel", p.Limits.NameBytes))
	}
}

// confirmSubscription writes the confirmation for one channel. name is nil if there was no
// subscription.
func confirmSubscription(c *command.Call, kind pubsub.Kind, verb string, name []byte) {
	c.W.Push(3)
	c.W.BulkString([...]string{"", "p", "s"}[kind] + verb)
	c.Reply(command.OrNil(name, name != nil))
	c.W.Int(int64(sessionOf(c.Host).pubsub.count(kind)))
}

func parsePublish(shard bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		m := pubsub.Message{Shard: shard, Channel: p.Next(), Payload: p.Value()}
		checkChannel(p, m.Channel)
		remote := func() int { return 0 } // As in Redis Cluster, the cluster port counts one node.
		if !p.Conn.Cluster {
			remote = sessionOf(p.Host).pubsub.remote.Prepare(handlerOf(p.Host).hub, m)
		}
		return command.Request{Effect: command.AffectsClients, Local: func(c *command.Call) { publish(c, m, remote) }}
	}
}

// publish sends m, or defers it until the surrounding transaction commits. It replies with the
// number of receivers. A transaction holds its keys while the other nodes count, so a script that
// ignores the reply does not ask them.
func publish(c *command.Call, m pubsub.Message, remote func() int) {
	hub, receivers := handlerOf(c.Host).hub, 0
	if !c.ReplyUnused {
		receivers = remote() // first, because a receiver may unsubscribe as soon as it has the message
	}
	switch {
	case !c.InTxn:
		c.W.Int(int64(receivers + hub.Publish(m)))
	case sessionOf(c.Host).pubsub.addToOutbox(m):
		c.W.Int(int64(receivers + hub.Receivers(m)))
	default:
		c.W.Error("ERR " + command.TooLarge("transaction's messages", c.Limits.QueuedBytes))
	}
}

func parsePubsubChannels(kind pubsub.Kind) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		var pattern []byte
		if p.More() {
			pattern = p.Pattern()
		}
		if p.More() {
			p.Fail("ERR unknown subcommand or wrong number of arguments for '" + p.Row.Name + "'. Try PUBSUB HELP.")
		}
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			names, err := sessionOf(c.Host).pubsub.subscribedNames(ctx, kind, pattern)
			return c.ReplyUnless(names, err)
		}}
	}
}

func parsePubsubNumsub(kind pubsub.Kind) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		names := p.Words()
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			if kind == pubsub.Shard && isRedissonProbe(c, names) {
				return resp.Error(errRedissonProbe)
			}
			counts, err := sessionOf(c.Host).pubsub.subscriberCounts(ctx, kind, names)
			if err != nil {
				return err
			}
			c.W.Array(2 * len(names)) // an array in RESP3 too, as in Redis
			for i, n := range names {
				c.W.Bulk(n)
				c.W.Int(int64(counts[i]))
			}
			return nil
		}}
	}
}

const errRedissonProbe = "ERR PUBSUB SHARDNUMSUB without a channel, or with only the channel 0, is refused so that Redisson " +
	"does not use shard channels; add a channel, or name your library with CLIENT SETINFO LIB-NAME"

// isRedissonProbe reports whether a PUBSUB SHARDNUMSUB may be the call by which Redisson detects shard channels. If
// that call succeeds, Redisson's waiters use them. Redisson drops such subscriptions when their slots move to a
// master that it already knows, which every change of leader does. Its older releases pass no channel.
func isRedissonProbe(c *command.Call, channels [][]byte) bool {
	probe := len(channels) == 0 || len(channels) == 1 && string(channels[0]) == "0"
	return probe && !c.InTxn && c.Host.SeesLentSlots()
}

func parsePubsubNumpat(*command.Parser) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		patterns, err := sessionOf(c.Host).pubsub.subscribedNames(ctx, pubsub.Pattern, nil)
		return c.ReplyUnless(len(patterns), err)
	}}
}

// allowedWhileSubscribed reports whether a subscribed RESP2 client may execute the command.
func allowedWhileSubscribed(c *command.Row) bool {
	switch c.Name {
	case "ping", "quit", "reset":
		return true
	}
	return strings.HasSuffix(c.Name, "subscribe")
}

func subscribedModeError(row *command.Row) string {
	return "ERR Can't execute '" + row.FullName() +
		"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
}
