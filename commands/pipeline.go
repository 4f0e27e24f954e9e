package commands

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
	"kahuna/txn/coord"
)

// batch holds pipelined requests until the backend runs them. A request is plain, a transaction, or only a reply.
type batch struct {
	requests []command.Request
	lines    []batchedLine // of each request
	ops      []op.Op       // as in coord.Batch; a request that is only a reply has no element
	at       []int         // the index in requests of each element of ops
	reads    int           // read operations in ops; each can return a whole value
	closed   bool          // a later operation must wait for a local request in the batch
	compound bool          // a request is a transaction; see pipeline_steps.go
	order    coord.Pipeline

	// During a flush, ran elements of ops have run. The first requests have their replies, and are in the statistics.
	ran, replied, recorded int
	x                      *execution // of the flush

	// These are kept for the next batch, which saves their allocation.
	call *command.Call // writes the replies
	step func(i int) coord.Step
}

// add appends r to the batch, or flushes the batch and executes r on its own. Either way, replies
// keep the order of the commands.
func (s *Session) add(x *execution, r command.Request) {
	if r.Err != "" && isAssertion(x.args) {
		s.txn.noteFailedAssertion(r.Err)
	}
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
	case s.Dismissed() && r.Row != nil && !reachesNoData(r.Row):
		s.append(x, command.Request{Err: command.ErrorText(errCutOff), Row: r.Row}, nil)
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
	switch {
	case !isPlain(&r):
		b.ops, b.at, b.compound = append(b.ops, nil), append(b.at, len(b.requests)), true
	case len(r.Ops) > 0:
		b.passOwnBarrier(r.Ops[0])
		b.ops, b.at = append(b.ops, r.Ops[0]), append(b.at, len(b.requests))
	}
	b.requests = append(b.requests, r)
	b.lines = append(b.lines, batchedLine{commandLine{r.Row, x.args, s.txn.command.db}, queue})
	for _, o := range r.Ops {
		if o.ReadOnly() {
			b.reads++
		}
	}
	b.closed = b.closed || r.Effect == command.AffectsClients
	if len(b.requests) >= l.BatchOps || b.reads >= l.BatchReads || r.Local != nil && r.Effect == command.AffectsAll {
		s.flush(x)
	}
}

// passOwnBarrier exempts a LOCK from the barrier that an earlier UNLOCK of the batch may raise. A client that
// has closed only its sending half would otherwise seem to have given it up.
func (b *batch) passOwnBarrier(o op.Op) {
	acquire, ok := o.(*op.LockAcquire)
	if ok && slices.ContainsFunc(b.ops, func(earlier op.Op) bool {
		release, ok := earlier.(*op.LockRelease)
		return ok && bytes.Equal(release.Name, acquire.Name) && bytes.Equal(release.Owner, acquire.Owner)
	}) {
		acquire.Since = 0
	}
}

// errAfterUncertain is the reply to the commands that arrived together with one whose outcome is
// unknown, and follow it. They could take effect before that one.
const errAfterUncertain = "TRYAGAIN the outcome of an earlier command in the pipeline is unknown, so this one did not run; nothing was changed"

// noteError observes every error reply.
func (s *Session) noteError(text string) {
	if !s.Conn.Quiet {
		s.h.Stats.Errors.Record(text)
	}
	s.txn.noteError(text)
	s.inDoubt = s.inDoubt || strings.HasPrefix(text, "UNCERTAIN ")
}

func (s *Session) perform(x *execution, r *command.Request) {
	offset := x.w.Len()
	s.tracking.remember(*r)
	err := s.NewCall(x.w).Perform(x.ctx, r)
	s.complete(x, r, offset, err)
	s.sendIfDue(x)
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
	s.audit.noteReply(x.w.Bytes()[offset:], s.txn.command)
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
		entry := stats.SlowEntry{At: s.h.Now(), Took: took, Args: first, Addr: s.Conn.Remote, ClientName: s.info.getName(), User: s.auth.entry.Load()}
		log.Add(entry, len(requests)-1)
	}
	x.began = now
}

// flush executes the batch and writes its replies. docs/internals/pipelines.md describes the whole path.
func (s *Session) flush(x *execution) {
	b := &s.batch
	if len(b.requests) == 0 {
		return
	}
	multi := s.txn.multi // A later command may be in the middle of its dispatch, possibly inside MULTI.
	s.txn.multi = nil
	if b.call == nil || b.call.W != x.w {
		b.call, b.step = s.NewCall(x.w), s.step
	}
	b.x = x
	s.tracking.remember(b.requests...)
	for b.ran < len(b.ops) && !s.inDoubt && !s.Dismissed() {
		s.runNext(x)
	}
	if s.inDoubt {
		b.refuseRest(errAfterUncertain)
	} else if b.ran < len(b.ops) {
		b.refuseRest(command.ErrorText(errCutOff))
	}
	s.replyBefore(x, len(b.requests), nil)
	s.tracking.confirm(b.requests...)
	s.recordReplied(x)
	s.txn.multi = multi
	b.reset()
	s.sendIfDue(x)
}

// runNext lets the backend run as many of the next commands as it chooses, and writes their replies.
func (s *Session) runNext(x *execution) {
	b := &s.batch
	if b.compound {
		s.replyBefore(x, b.at[b.ran], nil)
		s.recordReplied(x)
	}
	stopBytes := sendBytes
	if s.tracking.state.Load() != nil {
		stopBytes = 0 // sending could put an invalidation before the reply that it invalidates
	}
	out, asSteps := s.runFirst(s.Memory.Context(x.ctx, stopBytes), b.ops[b.ran:])
	last := len(out) - 1
	parted := last >= 0 && !asSteps && errors.Is(out[last].Err, router.ErrParted)
	if parted && b.replaceParted(b.ran+last) {
		out = out[:last]
		if last == 0 {
			return // The next call runs the transaction.
		}
	}
	switch {
	case len(out) == 0 && s.Dismissed():
		return
	case len(out) == 0:
		s.runTransaction(x, b.at[b.ran])
	case asSteps:
		for i := range out {
			s.replyToStep(x, b.at[b.ran+i], &out[i])
		}
	default:
		s.replyBefore(x, b.at[b.ran+len(out)-1]+1, out)
	}
	b.ran += max(len(out), 1)
	clear(out)
	if b.compound || asSteps {
		s.recordReplied(x)
	}
	if b.ran < len(b.ops) && stopBytes > 0 {
		s.sendIfDue(x)
	}
}

// replaceParted turns the element of ops at an index into a transaction if its request allows that, and reports whether it did.
func (b *batch) replaceParted(i int) bool {
	r := &b.requests[b.at[i]]
	if r.Lease == nil || r.Lease.IfParted == nil {
		return false
	}
	row := r.Row
	*r = *r.Lease.IfParted
	r.Row, b.ops[i], b.compound = row, nil, true
	return true
}

// runTransaction executes the request at an index of the batch by itself.
func (s *Session) runTransaction(x *execution, at int) {
	b := &s.batch
	args, current := x.args, s.txn.command
	x.args, s.txn.command = b.lines[at].args, b.lines[at].commandLine
	s.perform(x, &b.requests[at])
	x.args, s.txn.command = args, current
	b.replied, b.recorded = at+1, at+1
}

// replyBefore writes the missing replies below an index of the batch. out has the outcomes of their operations.
func (s *Session) replyBefore(x *execution, end int, out []op.Outcome) {
	b := &s.batch
	s.writeReplies(x.ctx, b.call, b.requests[b.replied:end], b.lines[b.replied:end], out)
	b.replied = end
}

// recordReplied updates the statistics for the requests that have got their replies since the last call.
func (s *Session) recordReplied(x *execution) {
	b := &s.batch
	if b.recorded < b.replied {
		s.recordCalls(x, b.lines[b.recorded].args, b.requests[b.recorded:b.replied]...)
		b.recorded = b.replied
	}
}

// refuseRest replaces the requests that have no reply yet with errors, unless they affect nothing.
func (b *batch) refuseRest(refusal string) {
	for i := b.replied; i < len(b.requests); i++ {
		r := &b.requests[i]
		if r.Err != "" || r.Effect == command.AffectsNothing {
			continue
		}
		*r = command.Request{Err: refusal, Row: r.Row}
		if b.lines[i].queue != nil {
			r.Err = discardedBecause(refusal)
		}
	}
}

func (b *batch) reset() {
	b.order.EndBatch()
	clear(b.requests)
	clear(b.lines)
	clear(b.ops)
	b.requests, b.lines, b.ops, b.at = b.requests[:0], b.lines[:0], b.ops[:0], b.at[:0]
	b.reads, b.closed, b.compound = 0, false, false
	b.ran, b.replied, b.recorded, b.x = 0, 0, 0, nil
}

// sendBytes is the amount of buffered replies at which a long pipeline starts sending.
const sendBytes = 1 << 20

// sendIfDue sends the buffered replies if they exceed sendBytes, which bounds the memory of a
// pipeline of large values. Call it only between replies. It ignores errors, because the context
// ends when the connection fails.
//
// It also sends them during a batch of long reads. A client that has closed its connection then resets it, unlike one
// that has closed only its sending half. Nothing is sent after a reset, so that the batch's writes still run.
func (s *Session) sendIfDue(x *execution) {
	switch {
	case s.Conn.Flush == nil || s.replyMode != nil:
	case x.w.Len() < sendBytes && !s.Work.ProbeDue():
	case x.w.Len() < sendBytes && s.Conn.Reset != nil && s.Conn.Reset():
		s.Work.Abandon()
	default:
		s.sendReplies()
	}
	s.Memory.ReleaseTo(x.w.Len())
}

// writeReplies writes the replies of batchable requests. out holds the outcomes of all their
// operations, in order. lines is nil for the requests of EXEC.
func (s *Session) writeReplies(ctx context.Context, c *command.Call, requests []command.Request, lines []batchedLine, out []op.Outcome) {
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
		if r.Failed && lines != nil {
			s.audit.noteReply(c.W.Bytes()[offset:], lines[i].commandLine)
		}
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
