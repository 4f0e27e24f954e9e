package coordination

import (
	"context"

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
	return binding
}

// releaseAsHolder returns the request for UNLOCK with LEASE and HOLDER.
//
// If the lease and the lock share a partition, both operations form one op.Multi in the connection's batch. A
// pipeline of such releases then takes one log entry, like a pipeline of plain ones.
func releaseAsHolder(p *command.Parser, held *op.LeaseHeld, release *op.LockRelease) command.Request {
	r := command.Request{Run: func(ctx context.Context, c *command.Call) error { return runRelease(ctx, c, held, release) }}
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
	plain.Lease.IfParted = new(r)
	return r
}

// runRelease runs UNLOCK with LEASE and HOLDER as a transaction. If there is nothing to release, it only checks the holder.
func runRelease(ctx context.Context, c *command.Call, held *op.LeaseHeld, release *op.LockRelease) (err error) {
	pre, free := command.Preconditions{Holder: held}, false
	if !c.InTxn {
		free, err = c.Lessor.WriteBarrierIfFree(ctx, release)
	}
	switch {
	case err != nil:
		return err
	case !free:
		return pre.Request(release, command.ReplyDone).Run(ctx, c)
	}
	if _, err = pre.Run(ctx, c, nil); err == nil {
		c.W.Int(0)
	}
	return err
}
