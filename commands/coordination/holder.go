package coordination

import (
	"context"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// The option HOLDER makes LOCK and UNLOCK conditional on op.LeaseHeld. The previous holder of an adopted
// lease then cannot change the locks that the lease keeps for its successor.

// takeHolder consumes the option HOLDER, which must be next.
func takeHolder(p *command.Parser) op.Timestamp {
	binding, given := parseHolder(p)
	if !given {
		p.Fail(command.ErrSyntax)
	}
	p.Require(op.V6, "the option HOLDER of LOCK and UNLOCK")
	return binding
}

// parseLockAsHolder is parseLock with the option HOLDER, which must follow LEASE and its ID.
func parseLockAsHolder(p *command.Parser) command.Request {
	const firstOption = 3
	args := p.Args
	at := firstOption + slices.IndexFunc(args[firstOption:], func(a []byte) bool { return command.EqualFold(a, "HOLDER") })
	if at < firstOption+2 || !command.EqualFold(args[at-2], "LEASE") {
		return parseLock(p)
	}
	p.Args = args[at:]
	binding := takeHolder(p)
	p.Args = slices.Concat(args[:at], p.Args)
	return asHolder(parseLock(p), binding)
}

// asHolder returns a request that runs all steps of a LOCK with Call.Holder set.
func asHolder(r command.Request, binding op.Timestamp) command.Request {
	with := func(c *command.Call) *command.Call {
		held := *c
		held.Holder = &binding
		return &held
	}
	held := command.Request{Run: func(ctx context.Context, c *command.Call) error { return r.Run(ctx, with(c)) }}
	if r.Block == nil {
		return held
	}
	held.Block = func(ctx context.Context, c *command.Call, received time.Time) (*command.Wait, error) {
		w, err := r.Block(ctx, with(c), received)
		if w != nil {
			finish := w.Finish
			w.Finish = func(ctx context.Context, c *command.Call, out op.Outcome) error { return finish(ctx, with(c), out) }
		}
		return w, err
	}
	return held
}

// releaseAsHolder returns the request for UNLOCK with LEASE and HOLDER.
//
// If the lease and the lock share a partition, both operations form one op.Multi in the connection's batch. A
// pipeline of such releases then takes one log entry, like a pipeline of plain ones.
func releaseAsHolder(p *command.Parser, held *op.LeaseHeld, release *op.LockRelease) command.Request {
	r := command.Request{Run: command.Preconditions{Holder: held}.Request(release, command.ReplyDone).Run}
	if !p.Lessor.SharePartition(held.Target(), release.Target()) {
		return r
	}
	plain := command.One(&op.Multi{Ops: []op.Op{held, release}}, func(w *resp.Writer, a command.ReplyInput) {
		command.ReplyDone(w, command.ReplyInput{Results: command.Outcomes(a.First().Sub[1:])})
	})
	plain.Lease = &command.LeaseHooks{Applied: func(_ context.Context, c *command.Call, res *op.Result) error {
		return c.Limits.FirstError([]op.Op{held}, command.Outcomes(res.Sub[:1]))
	}}
	r.Lease = &command.LeaseHooks{OutsideTxn: &plain}
	return r
}
