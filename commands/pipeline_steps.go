package commands

import (
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/script"
	"kahuna/txn/coord"
)

// A script or an EXEC joins the batch like a plain command. When the batch is flushed, it shares a commit
// with its neighbours as a coord.Step if it can, and otherwise runs alone.

// batchedLine is the command of a request in the batch. It has no meaning if the request is passive.
type batchedLine struct {
	commandLine
	queue *multiQueue // of EXEC
}

const (
	// stepBytesMax and sequenceBytesMax limit the arguments of a step and of the steps that run together.
	stepBytesMax     = 64 << 10
	sequenceBytesMax = 256 << 10
	// plainStepsMax is the most adjacent plain commands that run as steps. More are cheaper with a commit
	// of their own.
	plainStepsMax = 32
)

// isPassive reports whether a request only writes a reply, such as QUEUED.
func isPassive(r *command.Request) bool {
	return r.Err != "" || r.Local != nil && r.Effect == command.AffectsNothing
}

// isPlain reports whether a request needs no more than a place among the operations of a batch.
func isPlain(r *command.Request) bool { return r.Block == nil && r.Run == nil && len(r.Ops) <= 1 }

// isWritingScript reports whether a command is EVAL or EVALSHA.
func isWritingScript(row *command.Row) bool {
	return row.Group == "scripting" && row.HasKeys && !row.Has("readonly")
}

// batchesTransactions reports whether scripts and EXEC may wait in the batch. Tracking, MONITOR and
// replica reads depend on the moment at which a command runs.
func (s *Session) batchesTransactions() bool {
	return s.tracking.state.Load() == nil && s.Replicas == nil && !s.h.Stats.Monitors.Active()
}

// joinsBatch reports whether a request that is not plain waits in the batch. Others than scripts and
// conditional writes do so only to keep the transactions around them together.
func (s *Session) joinsBatch(r *command.Request) bool {
	row := r.Row
	if r.Block != nil || r.Lease != nil || row == nil || !row.RunsAnywhere() || !s.batchesTransactions() {
		return r.ConditionalWrite() != nil
	}
	return isWritingScript(row) || s.batch.compound && (r.Run == nil || row.Has("write") || row.Group == "scripting")
}

// batchDirect adds the reply of MULTI, or an EXEC, to the batch. It returns false if the command must
// run at once.
func (s *Session) batchDirect(x *execution, row *command.Row) bool {
	q := s.txn.multi
	switch {
	case row.Name == "multi" && q == nil && s.txn.interactive == nil && !s.batch.closed && s.batchesTransactions():
		ok := command.ReplyLocalOK
		ok.Row = row
		s.add(x, ok)
		s.txn.startMulti()
	case row.Name == "exec" && s.queueJoinsBatch(q):
		s.txn.discardMulti()
		s.txn.releaseEnded()
		if s.batch.closed {
			s.flush(x)
		}
		s.append(x, command.Request{Row: row, Run: func(context.Context, *command.Call) error {
			s.txn.replyExec(x, q, nil)
			return nil
		}}, q)
	default:
		return false
	}
	return true
}

// queueJoinsBatch reports whether the EXEC of a queue may wait in the batch.
func (s *Session) queueJoinsBatch(q *multiQueue) bool {
	if q == nil || q.broken || len(q.lines) == 0 || q.bytes > stepBytesMax || len(s.txn.watched) > 0 {
		return false
	}
	writes := false
	for i, l := range q.lines {
		if l.row == nil || !l.row.RunsAnywhere() || q.requests[i].Selects != nil {
			return false
		}
		writes = writes || l.row.Has("write") || isWritingScript(l.row)
	}
	return (writes || s.batch.compound) && s.auth.entry.Load().User() == q.user && s.batchesTransactions()
}

// mayBeStep reports whether a command can run in a step. The coordinator finds the other reasons against
// that while it runs. A script must be saved, so that a leader on another node finds it.
func (s *Session) mayBeStep(l *commandLine, r *command.Request) bool {
	if l.row == nil || !l.row.RunsAnywhere() || r.Lease != nil || r.NeedsTS || r.Local != nil && !isPassive(r) {
		return false
	}
	switch l.row.Name {
	case "eval", "eval_ro":
		return s.h.scripts.Saved(script.SHA(string(l.args[1])))
	case "evalsha", "evalsha_ro":
		return s.h.scripts.Saved(command.Lower(l.args[1]))
	}
	return !slices.ContainsFunc(r.Ops, func(o op.Op) bool {
		space := o.Target().Space
		return op.Is(o, op.Standalone) || space != op.SpaceKey && space != op.SpaceSeq
	})
}

// step returns the request at an index of the batch as a step, and the size of its arguments.
func (s *Session) step(x *execution, at int) (step coord.Step, bytes int, ok bool) {
	b := &s.batch
	run := &shippedRun{local: true}
	run.proto = x.w.Proto()
	if q := b.lines[at].queue; q != nil {
		run.multi, run.lines, run.requests = true, q.lines, q.requests
	} else {
		run.lines, run.requests = []commandLine{b.lines[at].commandLine}, b.requests[at:at+1]
	}
	for i := range run.lines {
		l := &run.lines[i]
		for _, a := range l.args {
			bytes += len(a)
		}
		if bytes > stepBytesMax || !s.mayBeStep(l, &run.requests[i]) {
			return step, 0, false
		}
		step.Keys = l.appendKeys(step.Keys)
	}
	step.Encode = func() []byte { return s.encodeShipment(run.proto, run.multi, run.lines...) }
	step.Run = func(tx coord.Doer) ([]byte, error) {
		held := s.Memory.Held()
		s.shipped = run
		reply, err := run.attempt(x.ctx, s, tx)
		s.shipped, s.pubsub.outbox = nil, nil
		s.Memory.ReleaseTo(held)
		return reply, err
	}
	return step, bytes, true
}

// stepSequence is adjacent requests of the batch, apart from passive ones, that can all be steps.
type stepSequence struct {
	steps []coord.Step
	at    []int // the index of each step in the batch
	end   int   // the index after the last transaction, or 0 if there is none
}

// sequenceFrom returns the sequence that begins at an index of the batch.
func (s *Session) sequenceFrom(x *execution, from int) (q stepSequence) {
	bytes, plain := 0, 0
	for i := from; i < len(s.batch.requests) && bytes <= sequenceBytesMax; i++ {
		r := &s.batch.requests[i]
		if isPassive(r) {
			continue
		}
		step, size, ok := s.step(x, i)
		if !ok {
			break
		}
		q.steps, q.at, bytes, plain = append(q.steps, step), append(q.at, i), bytes+size, plain+1
		if !isPlain(r) || s.batch.order.Contended {
			q.end, plain = i+1, 0
		}
		if plain > plainStepsMax {
			q.steps, q.at = q.steps[:len(q.steps)-plain], q.at[:len(q.at)-plain]
			break
		}
	}
	return q
}

// skipTo removes the steps below an index of the batch.
func (q *stepSequence) skipTo(i int) {
	n, _ := slices.BinarySearch(q.at, i)
	q.steps, q.at = q.steps[n:], q.at[n:]
}

// runTransactions executes the batch from an index on, with steps where possible, and writes the replies.
func (s *Session) runTransactions(x *execution, from int) {
	// A later command may be in the middle of its dispatch, possibly inside MULTI.
	args, current, multi := x.args, s.txn.command, s.txn.multi
	s.txn.multi = nil
	b := &s.batch
	var q stepSequence
	for i := from; i < len(b.requests); {
		x.args, s.txn.command = b.lines[i].args, b.lines[i].commandLine
		if isPassive(&b.requests[i]) {
			i = s.runWhile(x, i, isPassive)
			continue
		}
		if i >= q.end && !s.inDoubt && b.skip(i+1, isPassive) < len(b.requests) {
			q = s.sequenceFrom(x, i)
		}
		next := i
		if i < q.end && !s.inDoubt {
			q.skipTo(i)
			next = s.runSteps(x, &q)
		}
		if next == i {
			next = s.runSeparately(x, i)
		}
		i = next
	}
	x.args, s.txn.command, s.txn.multi = args, current, multi
}

// skip returns the index of the first request from an index on for which match is false, or the number of requests.
func (b *batch) skip(from int, match func(*command.Request) bool) int {
	for from < len(b.requests) && match(&b.requests[from]) {
		from++
	}
	return from
}

// runWhile executes the plain requests from an index on for which match is true, and returns the index of the next.
func (s *Session) runWhile(x *execution, from int, match func(*command.Request) bool) (next int) {
	requests := s.batch.requests[from:s.batch.skip(from, match)]
	var ops []op.Op
	for i := range requests {
		ops = append(ops, requests[i].Ops...)
	}
	return from + s.runPlain(x, x.args, requests, ops)
}

// runSeparately executes the request at an index without a step, together with the following ones if they
// are plain or conditional like it. It returns the index of the next request.
func (s *Session) runSeparately(x *execution, at int) (next int) {
	b := &s.batch
	if isPlain(&b.requests[at]) {
		return s.runWhile(x, at, isPlain)
	}
	next = at + 1
	if b.requests[at].ConditionalWrite() != nil && !s.inDoubt {
		n, ops := conditionalOps(b.requests[at:])
		next = at + n
		if n > 1 && s.commitConditional(x, b.requests[at:next], ops) {
			return next
		}
	}
	for i := at; i < next; i++ {
		r, line := &b.requests[i], &b.lines[i]
		if s.inDoubt {
			*r = command.Request{Err: errAfterUncertain, Row: r.Row}
		}
		if s.inDoubt && line.queue != nil {
			r.Err = discardedBecause(errAfterUncertain)
		}
		x.args, s.txn.command = line.args, line.commandLine
		s.perform(x, r)
	}
	return next
}

// runSteps executes the first steps of a sequence with one commit, and writes the replies up to the last
// of them. It returns the index of the next request, which is that of the first step if none has run.
func (s *Session) runSteps(x *execution, q *stepSequence) (next int) {
	b := &s.batch
	replies, err := s.h.Backend.RunSteps(s.Memory.Context(x.ctx, 0), &b.order, q.steps, s.h.events.enabled())
	first, c := q.at[0], s.NewCall(x.w)
	next = first
	for k, encoded := range replies {
		at := q.at[k]
		s.writeReplies(x.ctx, c, b.requests[next:at], nil)
		next = at + 1
		offset := x.w.Len()
		if err != nil {
			x.w.Error(command.ErrorText(err))
		} else {
			s.finishStep(x, encoded)
		}
		b.requests[at].Failed = command.IsError(x.w, offset)
		if queue := b.lines[at].queue; queue != nil && !b.requests[at].Failed {
			s.h.countQueued(queue, s.h.Now().Sub(x.began))
		}
	}
	if next > first {
		s.recordCalls(x, x.args, b.requests[first:next]...)
	}
	s.sendIfLarge(x)
	return next
}

// finishStep writes the reply of a committed step and publishes its messages.
func (s *Session) finishStep(x *execution, encoded []byte) {
	var reply command.LeaderReply
	reply, s.pubsub.outbox = s.decodeLeaderReply(encoded)
	s.pubsub.publishOutbox()
	reply.Write(x.w)
}
