package commands

import (
	"cmp"
	"context"
	"math"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func beginRows() []command.Row {
	const flags = "noscript loading stale fast"
	rows := []command.Row{
		{Name: "begin", Arity: -1, Flags: flags, Syntax: "[OPTIMISTIC | PESSIMISTIC] [READONLY [ASOF time]] [TIMEOUT milliseconds]",
			Direct: direct(directBegin),
			Summary: "Start an interactive transaction and return its snapshot timestamp. Each command runs immediately and " +
				"sees the snapshot plus the transaction's own writes. OPTIMISTIC (the default) takes no locks and detects " +
				"conflicts at COMMIT. PESSIMISTIC locks the keys and sequences that it reads or writes. Other PESSIMISTIC " +
				"transactions wait for it, and so do other writers for a limited time. The server rolls " +
				"the transaction back after TIMEOUT, which is 5 seconds by default and at most five minutes."},
		{Name: "commit", Arity: 1, Flags: flags, Complexity: command.Linear("names read and written"),
			Direct: direct(directCommit),
			Summary: "Atomically commit the writes since BEGIN and return the commit timestamp. Any error ends the " +
				"transaction, and nothing was changed unless the error is UNCERTAIN. It fails if a command of the transaction " +
				"has returned an error, unless the transaction is READONLY."},
		{Name: "rollback", Arity: 1, Flags: flags, Direct: direct(directRollback), Summary: "Discard the writes since BEGIN."},
		{Name: "txnstatus", Arity: 2, Flags: "readonly fast", Syntax: "start-timestamp", Parse: parseTxnStatus,
			Summary: "Return the status of the transaction for which BEGIN returned start-timestamp: committed (with the " +
				"commit timestamp), aborted, pending, or unknown if it is too old."},
	}
	return command.Grouped("transactions", "transaction", rows)
}

func directBegin(s *Session, x *execution) {
	switch {
	case s.txn.multi != nil:
		s.txn.multi.broken = true
		x.w.Error(errBeginInMulti)
		return
	case s.txn.interactive != nil:
		x.w.Error(errNestedBegin)
		return
	}
	p := command.Parser{Client: &s.Client, Args: x.args[1:]}
	o, at := takeBeginOptions(&p)
	if p.Err != "" {
		x.w.Error(p.Err)
		return
	}
	txn, err := s.txn.begin(x.ctx, o, at)
	if err != nil {
		x.w.Error(command.ErrorText(err))
		return
	}
	s.txn.interactive, s.txn.readOnly, s.txn.past = txn, o.ReadOnly, at.Given
	x.w.Uint(uint64(txn.Snapshot()))
}

func takeBeginOptions(p *command.Parser) (o coord.BeginOptions, at command.AsOfTime) {
	mode := false
	for p.More() {
		switch {
		case !mode && p.Is("OPTIMISTIC"):
			mode = true
		case !mode && p.Is("PESSIMISTIC"):
			mode, o.Pessimistic = true, true
		case !o.ReadOnly && p.Is("READONLY"):
			o.ReadOnly = true
			at = p.OptionalAsOf()
		case o.Timeout == 0 && p.Is("TIMEOUT"):
			o.Timeout = time.Duration(p.Positive(math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return o, at
}

func directCommit(s *Session, x *execution) {
	txn := s.txn.takeInteractive(x, errNoBeginCommit)
	if txn == nil {
		return
	}
	if refusal := s.txn.commitRefusal(); refusal != "" {
		txn.Rollback()
		s.pubsub.outbox = nil
		x.w.Error(refusal)
		return
	}
	at, err := txn.Commit(x.ctx)
	s.audit.recordPending(0, err == nil, err)
	if err != nil {
		s.pubsub.outbox = nil
		x.w.Error(command.ErrorText(err))
		return
	}
	s.pubsub.publishOutbox()
	x.w.Uint(uint64(at))
}

func directRollback(s *Session, x *execution) {
	if txn := s.txn.takeInteractive(x, errNoRollback); txn != nil {
		txn.Rollback()
		s.pubsub.outbox = nil
		x.w.SimpleString("OK")
	}
}

func parseTxnStatus(p *command.Parser) command.Request {
	start := op.Timestamp(p.Positive(int64(op.MaxTimestamp)))
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		status, err := c.Backend.TxnStatus(ctx, start)
		at := command.OrNil(status.At, status.State == op.TxnCommitted)
		return c.ReplyUnless(command.Array{cmp.Or(txnStateNames[status.State], "unknown"), at}, err)
	}}
}

var txnStateNames = map[op.TxnStatus]string{op.TxnCommitted: "committed", op.TxnAborted: "aborted", op.TxnPending: "pending"}
