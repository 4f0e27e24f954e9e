package commands

import (
	"context"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
	"kahuna/txn/coord"
)

// batch holds pipelined requests that will be executed in one Backend call.
type batch struct {
	requests []request
	first    [][]byte // the command line of the first request, for the slow log
	ops      []op.Op
	reads    int  // read operations in ops; each can return a whole value
	closed   bool // a later operation must wait for a local request in the batch
	// guarded is set if the requests are guarded writes. They have no ops.
	guarded *guardedBatch
	order   coord.Pipeline
}

// add appends r to the batch, or flushes the batch and executes r on its own. Either way, replies
// keep the order of the commands.
func (s *Session) add(x *execution, r request) {
	if (r.lease != nil || s.batch.guarded != nil) && s.addGuarded(x, &r) {
		return
	}
	alone := r.wait > 0 || r.changes != nil || r.run != nil || len(r.ops) > 1
	if alone || len(r.ops) > 0 && s.batch.closed {
		s.flush(x)
	}
	if alone && s.inDoubt {
		r, alone = request{err: errAfterUncertain, row: r.row}, false
	}
	if r.wait > 0 {
		s.awaitLock(x, &r)
		s.advanceReplicaSession()
		return
	}
	if r.changes != nil {
		s.runChanges(x, &r)
		s.advanceReplicaSession()
		return
	}
	if r.pop != nil {
		s.popOrWait(x, r)
		s.advanceReplicaSession()
		return
	}
	if alone {
		s.perform(x, &r)
		return
	}
	b, l := &s.batch, &s.h.limits
	if len(b.requests) == 0 {
		b.first = x.args
	}
	b.requests = append(b.requests, r)
	for _, o := range r.ops {
		b.ops = append(b.ops, o)
		if o.ReadOnly() {
			b.reads++
		}
	}
	b.closed = b.closed || r.effect == affectsClients
	if len(b.requests) >= l.BatchOps || b.reads >= l.BatchReads || r.local != nil && r.effect == affectsAll {
		s.flush(x)
	}
}

// errAfterUncertain is the reply to the commands that arrived together with one whose outcome is
// unknown, and follow it. They could take effect before that one.
const errAfterUncertain = "TRYAGAIN the outcome of an earlier command in the pipeline is unknown, so this one did not run; nothing was changed"

// noteError observes every error reply.
func (s *Session) noteError(text string) {
	s.h.recordError(text)
	s.inDoubt = s.inDoubt || strings.HasPrefix(text, "UNCERTAIN ")
}

func (s *Session) perform(x *execution, r *request) {
	mark := x.w.Len()
	c := &call{s: s, w: x.w, d: s.h.backend}
	s.tracking.remember(*r)
	if err := c.perform(x.ctx, r); err != nil {
		x.w.Truncate(mark)
		x.w.Error(errorText(err))
	}
	r.failed = isError(x.w, mark)
	s.tracking.confirm(*r)
	s.recordCalls(x, x.args, *r)
	s.sendIfLarge(x)
}

// recordCalls updates the statistics and the slow log for requests that ran since x.began. first is
// the command line of the first request.
func (s *Session) recordCalls(x *execution, first [][]byte, requests ...request) {
	now := s.h.now()
	took := now.Sub(x.began)
	s.h.countCalls(requests, took)
	if log := &s.h.stats.SlowLog; log.IsSlow(took) && len(first) > 0 {
		log.Add(stats.SlowEntry{At: s.h.now(), Took: took, Args: first, Addr: s.conn.Remote, ClientName: s.info.getName()}, len(requests)-1)
	}
	x.began = now
}

// flush executes the batch and writes its replies.
func (s *Session) flush(x *execution) {
	b := &s.batch
	if len(b.requests) == 0 {
		return
	}
	s.tracking.remember(b.requests...)
	if b.guarded != nil && !s.inDoubt {
		s.runGuardedBatch(x, b.requests)
	} else {
		s.runBatch(x, b.requests, b.ops)
	}
	s.tracking.confirm(b.requests...)
	s.recordCalls(x, b.first, b.requests...)
	b.order.EndBatch()
	b.closed = false
	clear(b.requests)
	clear(b.ops)
	b.requests, b.first, b.ops, b.reads, b.guarded = b.requests[:0], nil, b.ops[:0], 0, nil
	s.sendIfLarge(x)
}

// runBatch executes requests of at most one operation each and writes their replies. The backend runs
// some of the operations at a time, and runBatch sends large replies before it continues.
func (s *Session) runBatch(x *execution, requests []request, ops []op.Op) {
	stopBytes := sendBytes
	if s.tracking.state.Load() != nil {
		stopBytes = 0 // sending could put an invalidation before the reply that it invalidates
	}
	c := &call{s: s, w: x.w, d: s.h.backend}
	for len(ops) > 0 && !s.inDoubt {
		out := s.runFirst(s.memory.context(x.ctx, stopBytes), ops)
		n := 0
		for left := len(out); left > 0; n++ {
			left -= len(requests[n].ops)
		}
		s.writeReplies(x.ctx, c, requests[:n], out)
		clear(out)
		requests, ops = requests[n:], ops[len(out):]
		if len(ops) > 0 && stopBytes > 0 {
			s.sendIfLarge(x)
		}
	}
	for i := range requests {
		if r := &requests[i]; s.inDoubt && r.err == "" && r.effect != affectsNothing {
			*r = request{err: errAfterUncertain, row: r.row}
		}
	}
	s.writeReplies(x.ctx, c, requests, nil)
}

// sendBytes is the amount of buffered replies at which a long pipeline starts sending.
const sendBytes = 1 << 20

// sendIfLarge sends the buffered replies if they exceed sendBytes, which bounds the memory of a
// pipeline of large values. Call it only between replies. It ignores errors, because the context
// ends when the connection fails.
func (s *Session) sendIfLarge(x *execution) {
	if x.w.Len() >= sendBytes && s.conn.Flush != nil && s.replyMode == nil {
		_ = s.conn.Flush()
	}
	s.memory.releaseTo(x.w.Len())
}

// writeReplies writes the replies of batchable requests. out holds the outcomes of all their
// operations, in order.
func (s *Session) writeReplies(ctx context.Context, c *call, requests []request, out []op.Outcome) {
	var now op.Timestamp
	for i := range requests {
		r := &requests[i]
		mine := out[:len(r.ops)]
		out = out[len(r.ops):]
		if now == 0 {
			var err error
			if now, err = c.nowFor(ctx, r, mine); err != nil {
				c.w.Error(errorText(err))
				r.failed = true
				continue
			}
		}
		mark := c.w.Len()
		r.write(ctx, c, mine, now)
		r.failed = isError(c.w, mark)
	}
}

// nowFor returns a current timestamp if the reply of r needs one, and 0 otherwise.
func (c *call) nowFor(ctx context.Context, r *request, out []op.Outcome) (op.Timestamp, error) {
	if !r.needsNow {
		return 0, nil
	}
	for i := range out {
		if out[i].ExpireAt == 0 {
			continue
		}
		if at, ok := c.d.(leaderTxn); ok {
			if now, ok := at.LocalTime(); ok {
				return now, nil
			}
		}
		return c.s.h.backend.Timestamps(ctx, 1)
	}
	return 0, nil
}

// countCalls records requests that ran together and lasted took.
func (h *Handler) countCalls(requests []request, took time.Duration) {
	timed := h.stats.LatencyTracking.Load()
	for i := 0; i < len(requests); {
		row, n, failed := requests[i].row, int64(0), int64(0)
		for ; i < len(requests) && requests[i].row == row; i++ {
			n++
			if requests[i].failed {
				failed++
			}
		}
		if row != nil {
			row.stats.Record(n, failed, took, timed)
		}
	}
}

// countQueued records the commands that EXEC ran.
func (h *Handler) countQueued(q *multiQueue, took time.Duration) {
	for i := range q.requests {
		q.requests[i].row = q.lines[i].row
	}
	h.countCalls(q.requests, took)
}
