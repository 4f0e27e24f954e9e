package commands

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

// Feed tells what has changed, in order. *cluster.Node is what stands behind it.
type Feed interface {
	// Changes gives the oldest changes above a timestamp, and as TS the one to go on from.
	Changes(ctx context.Context, o *op.Changes) op.Outcome
	// AwaitChanges tells then of the next ones, or of none when the time of ctx is over: once, from any goroutine. When ctx is cancelled it
	// is told a router.ErrTryAgain. It does not wait itself.
	AwaitChanges(ctx context.Context, o *op.Changes, then func(op.Outcome))
}

func changeRows() []Command {
	return grouped("keys", "keyspace", []Command{
		{Name: "kchanges", Arity: -2, Flags: "readonly blocking noscript no_multi", Syntax: "prefix [SINCE timestamp] [BLOCK milliseconds] [COUNT count] [LOCKS]",
			Complexity: "O(N) where N is the number of keys with the prefix", parse: parseKChanges,
			Summary: "Return, in order, the changes after SINCE (default: now) to keys with a prefix. The reply holds the timestamp for the next SINCE and, for each change, the timestamp, key, revision and value. The value is nil for a deletion and omitted for a replaced NOREV version. A page never splits a transaction. BLOCK waits for the next change. LOCKS follows locks instead of keys."},
	})
}

// changesWanted is a KCHANGES.
type changesWanted struct {
	ask   op.Changes
	since asof
	block time.Duration
}

func parseKChanges(p *parser) request {
	w := &changesWanted{ask: op.Changes{Space: op.SpaceKey, Prefix: p.anyName(), Limit: pageItems, MaxBytes: pageBytesMax}}
	block, count := false, false
	for p.more() {
		switch {
		case !w.since.set && p.is("SINCE"):
			w.since = p.asof()
		case !block && p.is("BLOCK"):
			block, w.block = true, takeBlockTime(p)
		case !count && p.is("COUNT"):
			count, w.ask.Limit = true, uint32(p.positive(pageItemsMax))
		case w.ask.Space == op.SpaceKey && p.is("LOCKS"):
			w.ask.Space = op.SpaceLock
		default:
			p.fail(errSyntax)
		}
	}
	return request{changes: w}
}

// blockFor takes the argument of BLOCK. 0 is as long as may be, as with XREAD.
func takeBlockTime(p *parser) time.Duration {
	ms := p.waitMilli()
	if ms == 0 {
		ms = p.h.limits.LockWaitMilli
	}
	return time.Duration(ms) * time.Millisecond
}

// tellChanges runs a KCHANGES. One that finds nothing and is to wait lets what was pipelined before it be answered first.
func (s *Session) tellChanges(x *execution, r *request) {
	s.flush(x)
	w := r.changes
	ask := w.ask
	since, err := s.h.resolveAsOf(x.ctx, w.since)
	ask.Since = since
	out := op.Outcome{Err: err}
	if err == nil {
		out = s.h.feed.Changes(x.ctx, &ask)
	}
	if w.block > 0 && out.Err == nil && out.Status == op.OK && len(out.Items) == 0 {
		ask.Since = out.TS
		s.awaitChanges(x, ask, r)
		return
	}
	r.failed = replyChanges(x, &ask, &out) != nil
	s.took(x, x.args, *r)
	s.send(x)
}

func (s *Session) awaitChanges(x *execution, ask op.Changes, r *request) {
	asked := *r
	s.block(x, r.changes.block, func(ctx context.Context, then func(op.Outcome)) { s.h.feed.AwaitChanges(ctx, &ask, then) }, func(x *execution, out op.Outcome) {
		if out.Err == nil && out.TS == 0 { // as if its time were over
			out.TS = ask.Since
		}
		if denied := s.auth.admit(asked.row, x.args); denied != "" { // its rights were taken away while it waited
			out.Err = resp.Error(denied)
		}
		asked.failed = replyChanges(x, &ask, &out) != nil
		x.began = s.h.now() // the time that it waited is not the command's
		s.took(x, x.args, asked)
	})
}

func replyChanges(x *execution, ask *op.Changes, out *op.Outcome) error {
	err := changesError(out, ask.Since)
	if err != nil {
		x.w.Error(errorText(err))
	} else {
		writeChanges(x.w, ask.Space, out)
	}
	return err
}

func changesError(out *op.Outcome, since op.Timestamp) error {
	switch {
	case out.Err != nil:
		return out.Err
	case out.Status == op.Collected:
		return resp.Error(fmt.Sprintf("ERR the history after %d was collected: SINCE is too old. Read the current state and continue from its timestamp", since))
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
	w.Bulk(it.Key)
	w.Uint(it.Rev)
	switch {
	case it.Lost:
	case it.Deleted:
		w.Null()
	case space == op.SpaceLock:
		l, err := op.DecodeLock(it.Value)
		if err != nil {
			return fmt.Errorf("%w: cannot decode the stored state of lock '%s'", router.ErrFault, shown(it.Key, 128))
		}
		writeLock(w, it.Key, &l, 0)
	default:
		return writeTyped(w, mvcc.Type(it.Type), it.Value)
	}
	return nil
}
