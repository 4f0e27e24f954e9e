package commands

import (
	"context"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
	"kahuna/txn/coord"
)

// batch holds pipelined requests that will be executed in one Backend call.
type batch struct {
	requests []command.Request
	lines    []batchedLine // of each request
	ops      []op.Op
	reads    int  // read operations in ops; each can return a whole value
	closed   bool // a later operation must wait for a local request in the batch
	compound bool // a request is not plain; see pipeline_steps.go
	order    coord.Pipeline
	call     *command.Call // writes the replies; it is kept for the next batch
}

// add appends r to the batch, or flushes the batch and executes r on its own. Either way, replies
// keep the order of the commands.
func (s *Session) add(x *execution, r command.Request) {
	if !isPlain(&r) && !s.joinsBatch(&r) {
		s.runAlone(x, r)
		return
	}
	if s.batch.closed && (len(r.Ops) > 0 || !isPlain(&r)) {
		s.flush(x)
	}
	s.append(x, r, nil)
}

// runAlone executes a request after the batch.
func (s *Session) runAlone(x *execution, r command.Request) {
	var received time.Time // The client may also leave during a slow earlier command.
	if r.Block != nil {
		received = time.Now()
	}
	s.flush(x)
	switch {
	case s.inDoubt:
		s.append(x, command.Request{Err: errAfterUncertain, Row: r.Row}, nil)
	case r.Block != nil:
		s.block.perform(x, r, received)
	default:
		s.perform(x, &r)
	}
}

// append adds the request of the current command to the batch, and flushes the batch if nothing may follow.
// queue is nil unless the command is EXEC.
func (s *Session) append(x *execution, r command.Request, queue *multiQueue) {
	b, l := &s.batch, &s.h.Limits
	b.requests = append(b.requests, r)
	b.lines = append(b.lines, batchedLine{commandLine{r.Row, x.args, s.txn.command.db}, queue})
	b.compound = b.compound || !isPlain(&r)
	for _, o := range r.Ops {
		b.ops = append(b.ops, o)
		if o.ReadOnly() {
			b.reads++
		}
	}
	b.closed = b.closed || r.Effect == command.AffectsClients
	if len(b.requests) >= l.BatchOps || b.reads >= l.BatchReads || r.Local != nil && r.Effect == command.AffectsAll {
		s.flush(x)
	}
}

// errAfterUncertain is the reply to the commands that arrived together with one whose outcome is
// unknown, and follow it. They could take effect before that one.
const errAfterUncertain = "TRYAGAIN the outcome of an earlier command in the pipeline is unknown, so this one did not run; nothing was changed"

// noteError observes every error reply.
func (s *Session) noteError(text string) {
	s.h.Stats.Errors.Record(text)
	s.inDoubt = s.inDoubt || strings.HasPrefix(text, "UNCERTAIN ")
}

func (s *Session) perform(x *execution, r *command.Request) {
	offset := x.w.Len()
	s.tracking.remember(*r)
	err := s.NewCall(x.w).Perform(x.ctx, r)
	s.complete(x, r, offset, err)
	s.sendIfLarge(x)
}

// complete ends a request that ran on its own and whose reply starts at offset.
func (s *Session) complete(x *execution, r *command.Request, offset int, err error) {
	if err != nil {
		x.w.Truncate(offset)
	}
	if err == command.ErrClientGone {
		s.closing = true
	} else if err != nil {
		x.w.Error(command.ErrorText(err))
	}
	r.Failed = command.IsError(x.w, offset)
	s.tracking.confirm(*r)
	s.tracking.noteBlocking(r, x.args)
	s.tracking.reportWrites(x.w)
	s.recordCalls(x, x.args, *r)
}

// recordCalls updates the statistics and the slow log for requests that ran since x.began. first is
// the command line of the first request.
func (s *Session) recordCalls(x *execution, first [][]byte, requests ...command.Request) {
	if s.Conn.Unmetered {
		return
	}
	now := s.h.Now()
	took := now.Sub(x.began)
	s.h.countCalls(requests, took)
	if log := &s.h.Stats.SlowLog; log.IsSlow(took) && len(first) > 0 {
		log.Add(stats.SlowEntry{At: s.h.Now(), Took: took, Args: first, Addr: s.Conn.Remote, ClientName: s.info.getName()}, len(requests)-1)
	}
	x.began = now
}

// flush executes the batch and writes its replies.
func (s *Session) flush(x *execution) {
	b := &s.batch
	if len(b.requests) == 0 {
		return
	}
	b.order.CanShare = len(b.ops) > 1 && s.batchesTransactions()
	done := 0
	if !b.compound {
		done = s.runPlain(x, b.lines[0].args, b.requests, b.ops)
	}
	if done < len(b.requests) {
		s.runTransactions(x, done)
	}
	b.order.EndBatch()
	clear(b.requests)
	clear(b.lines)
	clear(b.ops)
	b.requests, b.lines, b.ops = b.requests[:0], b.lines[:0], b.ops[:0]
	b.reads, b.closed, b.compound = 0, false, false
	s.sendIfLarge(x)
}

// runPlain executes requests of at most one operation each and writes their replies. first is the command line of the
// first one. It returns how many have run. The others are contended, and should run as steps.
func (s *Session) runPlain(x *execution, first [][]byte, requests []command.Request, ops []op.Op) (done int) {
	s.tracking.remember(requests...)
	done = len(requests) - s.runOps(x, requests, ops)
	s.tracking.confirm(requests...)
	if done > 0 {
		s.recordCalls(x, first, requests[:done]...)
	}
	return done
}

// runOps lets the backend run some of the operations at a time, and sends large replies before it continues.
func (s *Session) runOps(x *execution, requests []command.Request, ops []op.Op) (contended int) {
	stopBytes := sendBytes
	if s.tracking.state.Load() != nil {
		stopBytes = 0 // sending could put an invalidation before the reply that it invalidates
	}
	if s.batch.call == nil || s.batch.call.W != x.w {
		s.batch.call = s.NewCall(x.w)
	}
	c := s.batch.call
	for len(ops) > 0 && !s.inDoubt {
		out := s.runFirst(s.Memory.Context(x.ctx, stopBytes), ops)
		if len(out) == 0 {
			return len(requests)
		}
		n := 0
		for left := len(out); left > 0; n++ {
			left -= len(requests[n].Ops)
		}
		s.writeReplies(x.ctx, c, requests[:n], out)
		clear(out)
		requests, ops = requests[n:], ops[len(out):]
		if len(ops) > 0 && stopBytes > 0 {
			s.sendIfLarge(x)
		}
	}
	for i := range requests {
		if r := &requests[i]; s.inDoubt && r.Err == "" && r.Effect != command.AffectsNothing {
			*r = command.Request{Err: errAfterUncertain, Row: r.Row}
		}
	}
	s.writeReplies(x.ctx, c, requests, nil)
	return 0
}

// sendBytes is the amount of buffered replies at which a long pipeline starts sending.
const sendBytes = 1 << 20

// sendIfLarge sends the buffered replies if they exceed sendBytes, which bounds the memory of a
// pipeline of large values. Call it only between replies. It ignores errors, because the context
// ends when the connection fails.
func (s *Session) sendIfLarge(x *execution) {
	if x.w.Len() >= sendBytes && s.Conn.Flush != nil && s.replyMode == nil {
		_ = s.Conn.Flush()
	}
	s.Memory.ReleaseTo(x.w.Len())
}

// writeReplies writes the replies of batchable requests. out holds the outcomes of all their
// operations, in order.
func (s *Session) writeReplies(ctx context.Context, c *command.Call, requests []command.Request, out []op.Outcome) {
	var now op.Timestamp
	for i := range requests {
		r := &requests[i]
		mine := out[:len(r.Ops)]
		out = out[len(r.Ops):]
		if now == 0 {
			var err error
			if now, err = c.NowFor(ctx, r, mine); err != nil {
				c.W.Error(command.ErrorText(err))
				r.Failed = true
				continue
			}
		}
		offset := c.W.Len()
		r.Write(ctx, c, mine, now)
		r.Failed = command.IsError(c.W, offset)
		s.tracking.reportWrites(c.W)
	}
}

// countCalls records requests that ran together and lasted took.
func (h *Handler) countCalls(requests []command.Request, took time.Duration) {
	timed := h.Stats.LatencyTracking.Load()
	for i := 0; i < len(requests); {
		row, n, failed := requests[i].Row, int64(0), int64(0)
		for ; i < len(requests) && requests[i].Row == row; i++ {
			n++
			if requests[i].Failed {
				failed++
			}
		}
		if row != nil {
			row.Stats.Record(n, failed, took, timed)
		}
	}
}

// countQueued records the commands that EXEC ran.
func (h *Handler) countQueued(q *multiQueue, took time.Duration) {
	for i := range q.requests {
		q.requests[i].Row = q.lines[i].row
	}
	h.countCalls(q.requests, took)
}
