package commands

import (
	"context"

	"kahuna/commands/command"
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
	s.txn.startMulti()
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
	s.txn.discardMulti()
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
		x.w.Error(command.ErrorText(err))
		return
	}
	x.w.SimpleString("OK")
}

// deleteExpired deletes those keys that have expired and reports whether there were any. If TTL
// expiry deleted them later, WATCH would see a change.
func deleteExpired(ctx context.Context, c *command.Call, ops []op.Op, out []op.Outcome) bool {
	var expired []op.Op
	for i := range out {
		if !out[i].Found && out[i].ExpireAt != 0 {
			expired = append(expired, &op.DeleteExpired{Name: ops[i].Target(), TS: out[i].TS})
		}
	}
	// a key that remains is watched as it is
	_, _ = c.Gather(ctx, expired, func([]op.Op, []op.Outcome) error { return nil })
	return len(expired) > 0
}

func directExec(s *Session, x *execution) {
	q, watched := s.txn.multi, s.txn.watched
	if q == nil {
		x.w.Error(errNoMultiExec)
		return
	}
	s.txn.discardMulti()
	if q.broken {
		x.w.Error(errExecAbort)
		return
	}
	if s.txn.replyExec(x, q, watched) {
		s.info.db.Store(uint32(q.db))
	}
}

// replyExec runs a queue, writes the reply of EXEC, and reports whether the queue has run.
func (t *sessionTxn) replyExec(x *execution, q *multiQueue, watched []op.ReadVersion) bool {
	s := t.s
	offset, proto := x.w.Len(), x.w.Proto()
	s.tracking.remember(q.requests...)
	defer s.tracking.confirm(q.requests...)
	done, err := t.exec(x, q, watched)
	switch {
	case err != nil:
		x.w.Truncate(offset)
		x.w.SetProto(proto)
		x.w.Error(command.ErrorText(err))
		s.audit.noteReply(x.w.Bytes()[offset:], q.lines...)
	case !done:
		x.w.Truncate(offset)
		x.w.NullArray()
	default:
		s.h.countQueued(q, s.h.Now().Sub(x.began))
	}
	return err == nil && done
}

// performQueued executes one request of a MULTI. A resp.Error becomes that request's reply, unless the
// request is an assertion.
func performQueued(ctx context.Context, c *command.Call, r *command.Request, line *commandLine) error {
	offset := c.W.Len()
	c.Row = line.row
	err := c.Perform(ctx, r)
	if user, ok := err.(resp.Error); ok {
		if isAssertion(line.args) {
			return failedAssertion{user}
		}
		c.W.Truncate(offset)
		c.W.Error(string(user))
		return nil
	}
	return err
}

func transactionRows() []command.Row {
	const flags = "noscript loading stale fast allow_busy"
	rows := []command.Row{
		{Name: "multi", Arity: 1, Flags: flags,
			Summary: "Start a transaction that queues commands until EXEC. It can span keys, locks and sequences in any partitions.",
			Since:   "1.2.0", Direct: direct(directMulti)},
		{Name: "exec", Arity: 1, Flags: "noscript loading stale skip_slowlog", Since: "1.2.0",
			Complexity: "That of the queued commands", Direct: direct(directExec),
			Summary: "Run the queued commands atomically. Returns nil and runs nothing if a watched key changed."},
		{Name: "discard", Arity: 1, Flags: flags,
			Summary: "Discard the queued commands.", Since: "2.0.0", Complexity: command.Linear("queued commands"),
			Direct: direct(directDiscard)},
		{Name: "unwatch", Arity: 1, Flags: flags, Summary: "Stop watching all keys.", Since: "2.2.0", Parse: command.NoArgs(runUnwatch)},
	}
	rows = append(rows, command.Keyed(1, -1, 1, "RO",
		command.Row{Name: "watch", Arity: -2, Flags: flags, Since: "2.2.0", Complexity: command.Linear("keys"),
			Syntax: "key [key ...]", Direct: direct(directWatch),
			Summary: "Make the next EXEC fail if one of the keys changes. A missing key counts as unchanged if, before EXEC, " +
				"it is created, deleted and garbage-collected after history-retention-ms."})...)
	return command.Grouped("transactions", "transaction", rows)
}

// runUnwatch is not a direct command, because inside MULTI it is queued, and then has no effect.
func runUnwatch(c *command.Call) {
	sessionOf(c.Host).txn.watched = nil
	c.W.SimpleString("OK")
}
