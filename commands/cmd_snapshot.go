package commands

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

// History manages the holds that protect old versions from MVCC GC. *gc.History implements it.
type History interface {
	// Hold keeps the history from at (0 means now) for ttlMilli milliseconds.
	Hold(ctx context.Context, by gc.Holder, at op.Timestamp, ttlMilli int64) (gc.Hold, error)
	// Renew makes a hold expire ttlMilli from now, and Release ends it. Both return false if the
	// hold does not exist.
	Renew(ctx context.Context, by gc.Holder, id op.Timestamp, ttlMilli int64) (bool, error)
	Release(ctx context.Context, by gc.Holder, id op.Timestamp) (bool, error)
	// Holds returns the holds that by may use and a current timestamp.
	Holds(ctx context.Context, by gc.Holder) ([]gc.Hold, op.Timestamp, error)
}

func snapshotRows() []Command {
	const flags = "noscript no_multi"
	sub := []Command{
		{Name: "hold", Arity: -3, Syntax: "[ASOF time] ttl-milliseconds", parse: parseHold,
			Summary: "Keep history from now, or from ASOF, for ttl-milliseconds. Returns the hold ID and the timestamp to use with ASOF."},
		{Name: "renew", Arity: 4, Syntax: "id ttl-milliseconds", parse: parseRenew,
			Summary: "Reset a hold to expire ttl-milliseconds from now. Returns 1, or 0 if it has ended."},
		{Name: "release", Arity: 3, Syntax: "id", parse: parseRelease, Summary: "Release a hold. Returns 1, or 0 if it does not exist."},
		{Name: "list", Arity: 2, Complexity: linear("holds"), parse: parseHolds,
			Summary: "List this user's holds with their id, timestamp and ttl-ms. Administrators see all holds."},
		{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
	}
	for i := range sub {
		sub[i].Flags = flags
		if sub[i].Complexity == "" {
			sub[i].Complexity = "O(N) where N is the number of holds"
		}
	}
	return grouped("transactions", "transaction", []Command{{Name: "snapshot", Arity: -2, Flags: flags,
		Summary: "Protect history from garbage collection during long ASOF reads.", Sub: sub}})
}

// holder identifies the session's user. A user that may make backups can pin history anyway, and
// administers all holds.
func (c *call) holder() gc.Holder {
	return gc.Holder{User: c.s.auth.userName(), Admin: c.s.auth.mayRun("backup|to")}
}

func parseHold(p *parser) request {
	at := asOfTime{}
	if p.is("ASOF") {
		at = p.asOf()
	}
	ttl := takeHoldTTL(p)
	p.end()
	return request{run: func(ctx context.Context, c *call) (err error) {
		from := op.Timestamp(0)
		if at.set {
			if from, err = c.s.h.resolveAsOf(ctx, at); err != nil {
				return err
			}
		}
		hold, err := c.s.h.history.Hold(ctx, c.holder(), from, ttl)
		if err != nil {
			return at.explain(err)
		}
		c.w.Array(2)
		c.w.Uint(uint64(hold.ID))
		c.w.Uint(uint64(hold.At))
		return nil
	}}
}

func parseRenew(p *parser) request {
	id := takeHoldID(p)
	ttl := takeHoldTTL(p)
	return request{run: func(ctx context.Context, c *call) error {
		return c.replyFlagUnless(c.s.h.history.Renew(ctx, c.holder(), id, ttl))
	}}
}

func parseRelease(p *parser) request {
	id := takeHoldID(p)
	return request{run: func(ctx context.Context, c *call) error {
		return c.replyFlagUnless(c.s.h.history.Release(ctx, c.holder(), id))
	}}
}

func parseHolds(*parser) request {
	return request{run: func(ctx context.Context, c *call) error {
		holds, now, err := c.s.h.history.Holds(ctx, c.holder())
		if err != nil {
			return err
		}
		c.w.Array(len(holds))
		for _, hold := range holds {
			left := max(0, hold.Until.UnixMilli()-now.UnixMilli())
			c.writeMap([]mapEntry{{"id", uint64(hold.ID)}, {"timestamp", uint64(hold.At)}, {"ttl-ms", int(left)}})
		}
		return nil
	}}
}

func takeHoldID(p *parser) op.Timestamp { return op.Timestamp(max(p.int(), 0)) }

// takeHoldTTL consumes the duration of a hold in milliseconds.
func takeHoldTTL(p *parser) int64 {
	ttl := p.expiry(op.ExpiryIn, milli, p.next()).Milli
	if most := p.h.limits.HoldTTLMilli; ttl > most {
		p.fail(fmt.Sprintf("ERR hold too long (limit %d milliseconds); use SNAPSHOT RENEW to extend a shorter one", most))
	}
	return ttl
}
