package coordination

import (
	"cmp"
	"context"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

// lockViewItems is the default COUNT of LOCKQUEUE and LOCKHISTORY, and lockViewItemsMax the largest.
const (
	lockViewItems    = 100
	lockViewItemsMax = 1000
)

func lockViewRows() []command.Row {
	return command.Keyed(1, 1, 1, "RO access",
		command.Row{Name: "lockqueue", Arity: -2, Flags: "readonly noscript", Syntax: "name [COUNT count]",
			Complexity: command.Linear("waiters returned"), Parse: parseLockQueue,
			Summary: "List the first count waiters of a lock (default 100) in queue order, each as a map of owner, mode and " +
				"waited-ms."},
		command.Row{Name: "lockhistory", Arity: -2, Flags: "readonly noscript", Syntax: "name [ASOF time] [COUNT count]",
			Complexity: command.Linear("versions examined"), Parse: parseLockHistory,
			Summary: "List the holds of a lock that have ended, latest first. The reply holds the timestamp for the next ASOF " +
				"(nil on the last page) and, for each hold, a map of owner, token, mode, acquired-ms, released-ms (Unix times) " +
				"and ended-by (unlock, expiry, break or revoke; nil if unknown)."},
	)
}

// parseLockQueue bypasses any surrounding transaction, because queues are not stored.
func parseLockQueue(p *command.Parser) command.Request {
	o := &op.LockQueue{Name: p.Lookup(), Limit: lockViewItems}
	if p.Is("COUNT") {
		o.Limit = uint32(p.Positive(lockViewItemsMax))
	}
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		r, err := c.NewCall(nil).One(ctx, o)
		if err != nil {
			return err
		}
		c.W.Array(len(r.Sub))
		for _, waiter := range r.Sub {
			mode, _ := lockMode(waiter.Lock)
			c.Reply(command.Map{{"owner", string(waiter.Lock.Holds[0].Owner)}, {"mode", mode}, {"waited-ms", waiter.WaitedMilli()}})
		}
		return nil
	}}
}

func parseLockHistory(p *command.Parser) command.Request {
	o, at := &op.LockHistory{Name: p.Lookup()}, command.AsOfTime{}
	for p.More() {
		switch {
		case !at.Given && p.Is("ASOF"):
			at = p.AsOf()
		case o.Limit == 0 && p.Is("COUNT"):
			o.Limit = uint32(p.Positive(lockViewItemsMax))
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	o.Limit = cmp.Or(o.Limit, lockViewItems)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		past, _, err := historical(ctx, c, at)
		if err != nil {
			return at.Explain(err)
		}
		r, err := past.One(ctx, o)
		if err == nil {
			writeLockHistory(c, r.TS, r.Sub)
		}
		return at.Explain(err)
	}}
}

func writeLockHistory(c *command.Call, next op.Timestamp, releases []op.Result) {
	c.W.Array(2)
	c.Reply(command.OrNil(next, next != 0))
	holds := 0
	for i := range releases {
		holds += len(releases[i].Lock.Holds)
	}
	c.W.Array(holds)
	for _, release := range releases {
		mode, _ := lockMode(release.Lock)
		endedBy := command.OrNil(release.EndCause().String(), release.EndCause() != op.EndUnknown)
		for _, h := range release.Lock.Holds {
			c.Reply(command.Map{{"owner", h.Owner}, {"token", h.Token}, {"mode", mode},
				{"acquired-ms", h.Token.UnixMilli()}, {"released-ms", release.TS.UnixMilli()}, {"ended-by", endedBy}})
		}
	}
}
