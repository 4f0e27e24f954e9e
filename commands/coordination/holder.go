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
	plain.Lease.IfParted = new(r)
	return r
}
