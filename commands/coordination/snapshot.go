package coordination

import (
	"context"
	"fmt"

	"kahuna/commands/command"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

func snapshotRows() []command.Row {
	const flags = "noscript no_multi"
	sub := []command.Row{
		{Name: "hold", Arity: -3, Syntax: "[ASOF time] ttl-milliseconds", Parse: parseHold,
			Summary: "Keep history from now, or from ASOF, for ttl-milliseconds. Returns the hold ID and the timestamp to use with ASOF."},
		{Name: "renew", Arity: 4, Syntax: "id ttl-milliseconds", Parse: parseRenew,
			Summary: "Reset a hold to expire ttl-milliseconds from now. Returns 1, or 0 if it has ended."},
		{Name: "release", Arity: 3, Syntax: "id", Parse: parseRelease, Summary: "Release a hold. Returns 1, or 0 if it does not exist."},
		{Name: "list", Arity: 2, Complexity: command.Linear("holds"), Parse: parseHolds,
			Summary: "List this user's holds with their id, timestamp and ttl-ms. Administrators see all holds."},
		{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
	}
	for i := range sub {
		sub[i].Flags = flags
		if sub[i].Complexity == "" {
			sub[i].Complexity = "O(N) where N is the number of holds"
		}
	}
	return command.Grouped("transactions", "transaction", []command.Row{{Name: "snapshot", Arity: -2, Flags: flags,
		Summary: "Protect history from garbage collection during long ASOF reads.", Sub: sub}})
}

func parseHold(p *command.Parser) command.Request {
	at := command.AsOfTime{}
	if p.Is("ASOF") {
		at = p.AsOf()
	}
	ttl := takeHoldTTL(p)
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) (err error) {
		from := op.Timestamp(0)
		if at.Given {
			if from, err = c.ResolveAsOf(ctx, at); err != nil {
				return err
			}
		}
		hold, err := c.History.Hold(ctx, holderOf(c), from, ttl)
		if err != nil {
			return at.Explain(err)
		}
		c.W.Array(2)
		c.W.Uint(uint64(hold.ID))
		c.W.Uint(uint64(hold.At))
		return nil
	}}
}

func parseRenew(p *command.Parser) command.Request {
	id := takeHoldID(p)
	ttl := takeHoldTTL(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyFlagUnless(c.History.Renew(ctx, holderOf(c), id, ttl))
	}}
}

func parseRelease(p *command.Parser) command.Request {
	id := takeHoldID(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyFlagUnless(c.History.Release(ctx, holderOf(c), id))
	}}
}

func parseHolds(*command.Parser) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		holds, now, err := c.History.Holds(ctx, holderOf(c))
		if err != nil {
			return err
		}
		c.W.Array(len(holds))
		for _, hold := range holds {
			left := max(0, hold.Until.UnixMilli()-now.UnixMilli())
			c.WriteMap([]command.MapEntry{{"id", uint64(hold.ID)}, {"timestamp", uint64(hold.At)}, {"ttl-ms", int(left)}})
		}
		return nil
	}}
}

func takeHoldID(p *command.Parser) op.Timestamp { return op.Timestamp(max(p.Int(), 0)) }

// takeHoldTTL consumes the duration of a hold in milliseconds.
func takeHoldTTL(p *command.Parser) int64 {
	ttl := p.Expiry(op.ExpiryIn, command.Milli, p.Next()).Milli
	if most := p.Limits.HoldTTLMilli; ttl > most {
		p.Fail(fmt.Sprintf("ERR hold too long (limit %d milliseconds); use SNAPSHOT RENEW to extend a shorter one", most))
	}
	return ttl
}

func holderOf(c *command.Call) gc.Holder {
	caller := c.Host.Caller()
	return gc.Holder{User: string(caller.User), Admin: caller.Admin}
}
