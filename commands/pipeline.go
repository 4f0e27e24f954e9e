package commands

import (
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
)

// batch is requests that wait to be executed in one call of the Backend.
type batch struct {
	requests []request
	first    [][]byte // the command line of the first of them
	ops      []op.Op
	reads    int // of ops: what they return may be as large as a value each
}

// add executes a request, or lets it wait for those behind it: results are then written in the same order.
func (s *Session) add(x *execution, r request) {
	if r.wait > 0 {
		s.awaitLock(x, &r)
		s.renew()
		return
	}
	if r.changes != nil {
		s.tellChanges(x, &r)
		s.renew()
		return
	}
	if r.pop != nil {
		s.popOrWait(x, r)
		s.renew()
		return
	}
	if r.run != nil || len(r.ops) > 1 {
		s.flush(x)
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
	if len(b.requests) >= l.BatchOps || b.reads >= l.BatchReads {
		s.flush(x)
	}
}

func (s *Session) perform(x *execution, r *request) {
	mark := x.w.Len()
	c := &call{s: s, w: x.w, d: s.h.backend}
	s.tracking.note(*r)
	if err := c.perform(x.ctx, r); err != nil {
		x.w.Truncate(mark)
		x.w.Error(errorText(err))
	}
	r.failed = isError(x.w, mark)
	s.tracking.confirm(*r)
	s.took(x, x.args, *r)
	s.send(x)
}

// took notes what was executed since it was called last. first is the command line of the first of the requests.
func (s *Session) took(x *execution, first [][]byte, requests ...request) {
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
	var out []op.Outcome
	s.tracking.note(b.requests...)
	if len(b.ops) > 0 {
		out = s.do(x.ctx, b.ops)
	}
	c := &call{s: s, w: x.w, d: s.h.backend}
	s.replyAll(x.ctx, c, b.requests, out)
	s.tracking.confirm(b.requests...)
	s.took(x, b.first, b.requests...)
	clear(b.requests)
	clear(b.ops)
	b.requests, b.first, b.ops, b.reads = b.requests[:0], nil, b.ops[:0], 0
	s.send(x)
}

// sendBytes is how many bytes of replies are gathered before those of a long pipeline are sent on the way.
const sendBytes = 1 << 20

// send lets replies go while more are to come, so that a pipeline of large values takes bounded memory. It is called only
// between replies. An error needs no handling: the context has ended then.
func (s *Session) send(x *execution) {
	if x.w.Len() >= sendBytes && s.conn.Flush != nil && s.mute == nil {
		_ = s.conn.Flush()
	}
}

// replyAll writes the replies of plain requests, whose operations have the outcomes out, one after the other.
func (s *Session) replyAll(ctx context.Context, c *call, requests []request, out []op.Outcome) {
	var now op.Timestamp
	for i := range requests {
		r := &requests[i]
		mine := out[:len(r.ops)]
		out = out[len(r.ops):]
		if now == 0 {
			var err error
			if now, err = s.nowFor(ctx, r, mine); err != nil {
				c.w.Error(errorText(err))
				r.failed = true
				continue
			}
		}
		mark := c.w.Len()
		r.write(c, mine, now)
		r.failed = isError(c.w, mark)
	}
}

// nowFor asks for the present time if the reply of a request needs it, else it is 0.
func (s *Session) nowFor(ctx context.Context, r *request, out []op.Outcome) (op.Timestamp, error) {
	if !r.clock {
		return 0, nil
	}
	for i := range out {
		if out[i].ExpireAt != 0 {
			return s.h.backend.Timestamps(ctx, 1)
		}
	}
	return 0, nil
}

// countCalls notes requests that ran together and took so long.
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

// countQueued notes what EXEC has run.
func (h *Handler) countQueued(q *queue, took time.Duration) {
	for i := range q.requests {
		q.requests[i].row = q.lines[i].row
	}
	h.countCalls(q.requests, took)
}
