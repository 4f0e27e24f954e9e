package commands

import (
	"context"

	"kahuna/internal/op"
)

// lockViewItems is the default COUNT of LOCKQUEUE and LOCKHISTORY, and lockViewItemsMax the largest.
const (
	lockViewItems    = 100
	lockViewItemsMax = 1000
)

func lockViewRows() []Command {
	return keyed(1, 1, 1, "RO access",
		Command{Name: "lockqueue", Arity: -2, Flags: "readonly noscript", Syntax: "name [COUNT count]",
			Complexity: linear("waiters returned"), parse: parseLockQueue,
			Summary: "List the first count waiters of a lock (default 100) in queue order, each as a map of owner, mode and " +
				"waited-ms."},
		Command{Name: "lockhistory", Arity: -2, Flags: "readonly noscript", Syntax: "name [ASOF time] [COUNT count]",
			Complexity: linear("versions examined"), parse: parseLockHistory,
			Summary: "List the holds of a lock that have ended, latest first. The reply holds the timestamp for the next ASOF " +
				"(nil on the last page) and, for each hold, a map of owner, token, mode, acquired-ms and released-ms (Unix times)."},
	)
}

// parseLockQueue bypasses any surrounding transaction, because queues are not stored.
func parseLockQueue(p *parser) request {
	o := &op.LockQueue{Name: p.lookup(), Limit: lockViewItems}
	if p.is("COUNT") {
		o.Limit = uint32(p.positive(lockViewItemsMax))
	}
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		r, err := (&call{s: c.s, d: c.s.h.backend}).one(ctx, o)
		if err != nil {
			return err
		}
		c.w.Array(len(r.Sub))
		for _, waiter := range r.Sub {
			mode, _ := lockMode(waiter.Lock)
			c.writeMap([]mapEntry{{"owner", string(waiter.Lock.Holds[0].Owner)}, {"mode", mode}, {"waited-ms", waiter.Int}})
		}
		return nil
	}}
}

func parseLockHistory(p *parser) request {
	o, at := &op.LockHistory{Name: p.lookup()}, asOfTime{}
	for p.more() {
		switch {
		case !at.set && p.is("ASOF"):
			at = p.asOf()
		case o.Limit == 0 && p.is("COUNT"):
			o.Limit = uint32(p.positive(lockViewItemsMax))
		default:
			p.fail(errSyntax)
		}
	}
	if o.Limit == 0 {
		o.Limit = lockViewItems
	}
	return request{run: func(ctx context.Context, c *call) error {
		past, _, err := c.historical(ctx, at)
		if err != nil {
			return at.explain(err)
		}
		r, err := past.one(ctx, o)
		if err == nil {
			c.writeLockHistory(r.TS, r.Sub)
		}
		return at.explain(err)
	}}
}

func (c *call) writeLockHistory(next op.Timestamp, releases []op.Result) {
	c.w.Array(2)
	if next == 0 {
		c.w.Null()
	} else {
		c.w.Uint(uint64(next))
	}
	holds := 0
	for i := range releases {
		holds += len(releases[i].Lock.Holds)
	}
	c.w.Array(holds)
	for _, release := range releases {
		mode, _ := lockMode(release.Lock)
		for _, h := range release.Lock.Holds {
			c.writeMap([]mapEntry{{"owner", string(h.Owner)}, {"token", uint64(h.Token)}, {"mode", mode},
				{"acquired-ms", h.Token.UnixMilli()}, {"released-ms", release.TS.UnixMilli()}})
		}
	}
}
