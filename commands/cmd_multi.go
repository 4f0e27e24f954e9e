package commands

import (
	"context"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func directMulti(s *Session, x *execution) {
	if s.txn.multi != nil {
		x.w.Error(errNestedMulti)
		return
	}
	if s.txn.interactive != nil {
		x.w.Error(errMultiInBegin)
		return
	}
	s.txn.multi = &queue{user: s.auth.entry.Load().User()}
	s.info.queued.Store(0)
	x.w.SimpleString("OK")
}

func directDiscard(s *Session, x *execution) {
	if s.txn.multi == nil && s.txn.interactive != nil {
		x.w.Error(errNoMultiDrop + ", use ROLLBACK")
		return
	}
	if s.txn.multi == nil {
		x.w.Error(errNoMultiDrop)
		return
	}
	s.txn.dropTransaction()
	x.w.SimpleString("OK")
}

func directWatch(s *Session, x *execution) {
	if s.txn.multi != nil {
		x.w.Error(errWatchInMulti)
		return
	}
	if s.txn.interactive != nil {
		x.w.Error(errWatchInBegin)
		return
	}
	if err := s.txn.watch(x.ctx, x.args[1:]); err != nil {
		x.w.Error(errorText(err))
		return
	}
	x.w.SimpleString("OK")
}

// sweep deletes those of the keys that have expired, and tells whether there were any: that they are deleted later would look like a change.
func (c *call) sweep(ctx context.Context, ops []op.Op, out []op.Outcome) bool {
	var expired []op.Op
	for i := range out {
		if !out[i].Found && out[i].ExpireAt != 0 {
			expired = append(expired, &op.Sweep{Name: ops[i].Target(), TS: out[i].TS})
		}
	}
	_, _ = c.gather(ctx, expired, func([]op.Op, []op.Outcome) error { return nil }) // one that stays is watched as it is
	return len(expired) > 0
}

func directExec(s *Session, x *execution) {
	q, watched := s.txn.multi, s.txn.watched
	if q == nil {
		x.w.Error(errNoMultiExec)
		return
	}
	s.txn.dropTransaction()
	if q.broken {
		x.w.Error(errExecAbort)
		return
	}
	mark, proto := x.w.Len(), x.w.Proto()
	s.tracking.note(q.requests...)
	defer s.tracking.confirm(q.requests...)
	done, err := s.txn.exec(x, q, watched)
	if err == nil && done {
		s.h.countQueued(q, s.h.now().Sub(x.began))
	}
	switch {
	case err != nil:
		x.w.Truncate(mark)
		x.w.SetProto(proto)
		x.w.Error(errorText(err))
	case !done:
		x.w.Truncate(mark)
		x.w.NullArray()
	}
}

// element executes one request of a transaction; an error that is its own becomes its element of the reply.
func (c *call) element(ctx context.Context, r *request) error {
	mark := c.w.Len()
	err := c.perform(ctx, r)
	if user, ok := err.(resp.Error); ok {
		c.w.Truncate(mark)
		c.w.Error(string(user))
		return nil
	}
	return err
}

func transactionRows() []Command {
	const flags, group = "noscript loading stale fast allow_busy", "transactions"
	rows := []Command{
		{Name: "multi", Arity: 1, Flags: flags, Summary: "Starts a transaction: the commands up to EXEC are queued. They may be about keys, locks and sequences anywhere.",
			Since: "1.2.0", Complexity: "O(1)", direct: directMulti},
		{Name: "exec", Arity: 1, Flags: "noscript loading stale skip_slowlog", Since: "1.2.0", Complexity: "Depends on commands in the transaction", direct: directExec,
			Summary: "Executes all that was queued at one point in time, or nothing: nil when a watched key changed."},
		{Name: "discard", Arity: 1, Flags: flags, Summary: "Drops a transaction.", Since: "2.0.0", Complexity: "O(N), when N is the number of queued commands", direct: directDiscard},
		{Name: "unwatch", Arity: 1, Flags: flags, Summary: "Forgets all watched keys.", Since: "2.2.0", Complexity: "O(1)", parse: parseUnwatch},
	}
	rows = append(rows, keyed(1, -1, 1, "RO", Command{Name: "watch", Arity: -2, Flags: flags, Since: "2.2.0", Complexity: "O(1) for every key.",
		Syntax: "key [key ...]", Summary: "Watches keys: EXEC does nothing when one of them changed. (One that is not there, and is made, deleted and collected after history-retention-ms before EXEC, counts as unchanged.)", direct: directWatch})...)
	for i := range rows {
		rows[i].Group, rows[i].Categories = group, "transaction"
	}
	return rows
}

// parseUnwatch is no direct command: inside MULTI it is queued, and then has nothing left to do.
func parseUnwatch(*parser) request {
	return request{local: func(c *call) {
		c.s.txn.watched = nil
		c.w.SimpleString("OK")
	}}
}
