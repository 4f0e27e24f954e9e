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
		{Name: "list", Arity: 2, Parse: parseHolds,
			Summary: "List this user's holds with their id, timestamp and ttl-ms. Administrators see all holds."},
		{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
	}
	for i := range sub {
		sub[i].Complexity = command.Linear("holds")
	}
	return command.Grouped("transactions", "transaction", []command.Row{{Name: "snapshot", Arity: -2, Flags: flags,
		Summary: "Protect history from garbage collection during long ASOF reads.", Sub: sub}})
}

func parseHold(p *command.Parser) command.Request {
	at := p.OptionalAsOf()
	ttl := takeHoldTTL(p)
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		from, err := c.ResolveAsOf(ctx, at)
		if err != nil {
			return err
		}
		hold, err := c.History.Hold(ctx, holderOf(c), from, ttl)
		return c.ReplyUnless(command.Array{hold.ID, hold.At}, at.Explain(err))
	}}
}

func parseRenew(p *command.Parser) command.Request {
	id := takeHoldID(p)
	ttl := takeHoldTTL(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyUnless(c.History.Renew(ctx, holderOf(c), id, ttl))
	}}
}

func parseRelease(p *command.Parser) command.Request {
	id := takeHoldID(p)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyUnless(c.History.Release(ctx, holderOf(c), id))
	}}
}

func parseHolds(*command.Parser) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		holds, now, err := c.History.Holds(ctx, holderOf(c))
		describe := func(hold gc.Hold) any {
			left := max(0, hold.Until.UnixMilli()-now.UnixMilli())
			return command.Map{{"id", hold.ID}, {"timestamp", hold.At}, {"ttl-ms", left}}
		}
		return c.ReplyUnless(command.ArrayOf(holds, describe), err)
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
