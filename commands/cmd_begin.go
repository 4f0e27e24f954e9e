package commands

import (
	"context"
	"math"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// Txn is an interactive transaction.
type Txn interface {
	// Snapshot returns the read timestamp, which is the reply to BEGIN.
	Snapshot() op.Timestamp
	// Step runs fn once within the transaction. If fn fails, its writes are undone and the
	// transaction continues, unless the error says that it was rolled back.
	Step(ctx context.Context, fn func(d Doer) error) error
	// Commit commits the transaction and returns the commit timestamp. After any error other than
	// router.ErrUncertain, the transaction has no effect.
	Commit(ctx context.Context) (op.Timestamp, error)
	// Rollback aborts the transaction unless it has already ended. It does not block.
	Rollback()
}

func beginRows() []Command {
	const flags = "noscript loading stale fast"
	rows := []Command{
		{Name: "begin", Arity: -1, Flags: flags, Syntax: "[OPTIMISTIC | PESSIMISTIC] [READONLY [ASOF time]] [TIMEOUT milliseconds]",
			direct: directBegin,
			Summary: "Start an interactive transaction and return its snapshot timestamp. Each command runs immediately and " +
				"sees the snapshot plus the transaction's own writes. OPTIMISTIC (the default) takes no locks and detects " +
				"conflicts at COMMIT. PESSIMISTIC locks the keys it reads or writes against other PESSIMISTIC transactions, " +
				"but can still conflict with other writers."},
		{Name: "commit", Arity: 1, Flags: flags, Complexity: linear("names read and written"),
			direct: directCommit,
			Summary: "Atomically commit the writes since BEGIN and return the commit timestamp. Any error ends the " +
				"transaction, and nothing was changed unless the error is UNCERTAIN."},
		{Name: "rollback", Arity: 1, Flags: flags, direct: directRollback, Summary: "Discard the writes since BEGIN."},
		{Name: "txnstatus", Arity: 2, Flags: "readonly fast", Syntax: "start-timestamp", parse: parseTxnStatus,
			Summary: "Return the status of the transaction for which BEGIN returned start-timestamp: committed (with the " +
				"commit timestamp), aborted, pending, or unknown if it is too old."},
	}
	return grouped("transactions", "transaction", rows)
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
	p := parser{h: s.h, args: x.args[1:]}
	o, at := takeBeginOptions(&p)
	if p.err != "" {
		x.w.Error(p.err)
		return
	}
	txn, err := s.txn.begin(x.ctx, o, at)
	if err != nil {
		x.w.Error(errorText(err))
		return
	}
	s.txn.interactive = txn
	x.w.Uint(uint64(txn.Snapshot()))
}

func takeBeginOptions(p *parser) (o coord.BeginOptions, at asOfTime) {
	mode := false
	for p.more() {
		switch {
		case !mode && p.is("OPTIMISTIC"):
			mode = true
		case !mode && p.is("PESSIMISTIC"):
			mode, o.Pessimistic = true, true
		case !o.ReadOnly && p.is("READONLY"):
			if o.ReadOnly = true; p.is("ASOF") {
				at = p.asOf()
			}
		case o.Timeout == 0 && p.is("TIMEOUT"):
			o.Timeout = time.Duration(p.positive(math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		default:
			p.fail(errSyntax)
		}
	}
	return o, at
}

func directCommit(s *Session, x *execution) {
	txn := s.txn.takeInteractive(x, errNoBeginCommit)
	if txn == nil {
		return
	}
	if s.inDoubt {
		s.txn.refused = errAfterUncertain
	}
	if s.txn.refused != "" {
		txn.Rollback()
		s.pubsub.outbox = nil
		x.w.Error(s.txn.refused)
		return
	}
	at, err := txn.Commit(x.ctx)
	s.audit.settle(0, err == nil, err)
	if err != nil {
		s.pubsub.outbox = nil
		x.w.Error(errorText(err))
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

func parseTxnStatus(p *parser) request {
	start := op.Timestamp(p.positive(int64(op.MaxTimestamp)))
	return request{run: func(ctx context.Context, c *call) error {
		status, err := c.s.h.backend.TxnStatus(ctx, start)
		if err == nil {
			writeTxnStatus(c.w, status)
		}
		return err
	}}
}

func writeTxnStatus(w *resp.Writer, status coord.Status) {
	w.Array(2)
	switch status.State {
	case op.TxnCommitted:
		w.BulkString("committed")
		w.Uint(uint64(status.At))
		return
	case op.TxnAborted:
		w.BulkString("aborted")
	case op.TxnPending:
		w.BulkString("pending")
	default:
		w.BulkString("unknown")
	}
	w.Null()
}
