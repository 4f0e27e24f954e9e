package commands

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

// Feed is the change feed.
type Feed interface {
	// Changes returns the oldest changes after o.Since. The outcome's TS is the timestamp to
	// continue from.
	Changes(ctx context.Context, o *op.Changes) op.Outcome
	// AwaitChanges returns immediately and calls done exactly once, from any goroutine, with the
	// next changes. If the deadline of ctx passes, the outcome has no changes. If ctx is cancelled,
	// it has router.ErrTryAgain.
	AwaitChanges(ctx context.Context, o *op.Changes, done func(op.Outcome))
}

func changeRows() []Command {
	return grouped("keys", "keyspace", []Command{
		{Name: "kchanges", Arity: -2, Flags: "readonly blocking noscript no_multi",
			Syntax:     "prefix [SINCE timestamp] [BLOCK milliseconds] [COUNT count] [LOCKS]",
			Complexity: linear("keys with the prefix"), parse: parseKChanges,
			Summary: "Return, in order, the changes after SINCE (default: now) to keys with a prefix. The reply holds the " +
				"timestamp for the next SINCE and, for each change, the timestamp, key, revision and value. The value is nil " +
				"for a deletion and omitted for a replaced NOREV version. A page never splits a transaction. BLOCK waits for " +
				"the next change. LOCKS follows locks instead of keys."},
	})
}

// changesRequest is a parsed KCHANGES command.
type changesRequest struct {
	query op.Changes
	since asOfTime
	block time.Duration
}

func parseKChanges(p *parser) request {
	w := &changesRequest{query: op.Changes{Space: op.SpaceKey, Prefix: p.prefix(), Limit: pageItems, MaxBytes: pageBytesMax}}
	block, count := false, false
	for p.more() {
		switch {
		case !w.since.set && p.is("SINCE"):
			w.since = p.since()
		case !block && p.is("BLOCK"):
			block, w.block = true, takeBlockTime(p)
		case !count && p.is("COUNT"):
			count, w.query.Limit = true, uint32(p.positive(pageItemsMax))
		case w.query.Space == op.SpaceKey && p.is("LOCKS"):
			w.query.Space = op.SpaceLock
		default:
			p.fail(errSyntax)
		}
	}
	return request{changes: w}
}

// takeBlockTime consumes the argument of BLOCK. Zero means the maximum, as for XREAD.
func takeBlockTime(p *parser) time.Duration {
	ms := p.waitMilli()
	if ms == 0 {
		ms = p.h.limits.LockWaitMilli
	}
	return time.Duration(ms) * time.Millisecond
}

// runChanges executes KCHANGES, after the earlier commands of the pipeline.
func (s *Session) runChanges(x *execution, r *request) {
	s.flush(x)
	w := r.changes
	query := w.query
	since, err := s.h.resolveAsOf(x.ctx, w.since)
	query.Since = since
	out := op.Outcome{Err: err}
	if err == nil {
		out = s.h.feed.Changes(x.ctx, &query)
	}
	if w.block > 0 && out.Err == nil && out.Status == op.OK && len(out.Items) == 0 {
		query.Since = out.TS
		s.awaitChanges(x, query, r)
		return
	}
	r.failed = replyChanges(x, &query, w.since, &out) != nil
	s.recordCalls(x, x.args, *r)
	s.sendIfLarge(x)
}

func (s *Session) awaitChanges(x *execution, query op.Changes, r *request) {
	req := *r
	s.block(x, r.changes.block, func(ctx context.Context, done func(op.Outcome)) { s.h.feed.AwaitChanges(ctx, &query, done) },
		func(x *execution, out op.Outcome) {
			if out.Err == nil && out.TS == 0 { // unblocked as a timeout
				out.TS = query.Since
			}
			if denied := s.auth.authorize(req.row, x.args); denied != "" { // permission was revoked during the wait
				out.Err = resp.Error(denied)
			}
			req.failed = replyChanges(x, &query, req.changes.since, &out) != nil
			x.began = s.h.now() // exclude the wait from the command's latency
			s.recordCalls(x, x.args, req)
		})
}

func replyChanges(x *execution, query *op.Changes, since asOfTime, out *op.Outcome) error {
	if !since.set {
		since.typed = fmt.Sprint("SINCE ", query.Since)
	}
	err := changesError(out, since)
	if err != nil {
		x.w.Error(errorText(err))
	} else {
		writeChanges(x.w, query.Space, out)
	}
	return err
}

func changesError(out *op.Outcome, since asOfTime) error {
	switch {
	case out.Err != nil:
		return since.explain(out.Err)
	case out.Status == op.Collected:
		return resp.Error(fmt.Sprintf("ERR the history after %s was collected: SINCE is too old. "+
			"Read the current state and continue from its timestamp",
			strings.TrimPrefix(since.typed, "SINCE ")))
	case out.Status != op.OK:
		return resp.Error(fmt.Sprintf("ERR unknown result status %d; check whether other nodes run a newer version", out.Status))
	}
	return nil
}

func writeChanges(w *resp.Writer, space op.Space, out *op.Outcome) {
	orError(w, func() error {
		w.Array(2)
		w.Uint(uint64(out.TS))
		w.Array(len(out.Items))
		for i := range out.Items {
			if err := writeChange(w, space, &out.Items[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

func writeChange(w *resp.Writer, space op.Space, it *op.Item) error {
	parts := 4
	if it.Lost {
		parts = 3
	}
	w.Array(parts)
	w.Uint(uint64(it.TS))
	w.Bulk(op.ClientName(it.Key))
	w.Uint(it.Rev)
	switch {
	case it.Lost:
	case it.Deleted:
		w.Null()
	case space == op.SpaceLock:
		l, err := op.DecodeLock(it.Value)
		if err != nil {
			return fmt.Errorf("%w: cannot decode the stored state of lock '%s'", router.ErrFault, quoteArg(it.Key, 128))
		}
		writeLock(w, it.Key, &l, 0)
	default:
		return writeTyped(w, mvcc.Type(it.Type), it.Value)
	}
	return nil
}
