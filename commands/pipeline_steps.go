package commands

import (
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/script"
	"kahuna/txn/coord"
)

// batchedLine is the command of a request in the batch. It has no meaning if the request is only a reply.
type batchedLine struct {
	commandLine
	queue *multiQueue // of EXEC
}

// commands returns the command, or those that an EXEC runs.
func (l *batchedLine) commands() []commandLine {
	if l.queue != nil {
		return l.queue.lines
	}
	return []commandLine{l.commandLine}
}

// batchedQueueBytesMax limits the commands of an EXEC that waits in the batch, where no account covers them.
const batchedQueueBytesMax = 64 << 10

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
	if r.Block != nil || r.UsesLessor() || row == nil || !row.RunsAnywhere() || !s.batchesTransactions() {
		return false
	}
	return isWritingScript(row) || r.IsConditional() || s.batch.compound && (r.Run == nil || row.Has("write") || row.Group == "scripting")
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
	if q == nil || q.broken || len(q.lines) == 0 || q.bytes > batchedQueueBytesMax || len(s.txn.watched) > 0 {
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
	if l.row == nil || !l.row.RunsAnywhere() || r.UsesLessor() || r.NeedsTS || r.Local != nil && r.Effect != command.AffectsNothing {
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
		return op.Is(o, op.Standalone) || space != op.SpaceKey && space != op.SpaceSeq && !op.IsAssertion(o)
	})
}

// step is coord.Batch.Step for the commands that a flush has yet to run.
func (s *Session) step(index int) (step coord.Step) {
	b := &s.batch
	x, at := b.x, b.at[b.ran+index]
	run := &shippedRun{local: true}
	run.proto = x.w.Proto()
	run.lines, run.requests = b.lines[at].commands(), b.requests[at:at+1]
	if q := b.lines[at].queue; q != nil {
		run.multi, run.requests = true, q.requests
	}
	ok := s.batchesTransactions()
	for i := range run.lines {
		l := &run.lines[i]
		for _, a := range l.args {
			step.Bytes += len(a)
		}
		step.Keys, ok = l.appendKeys(step.Keys), ok && s.mayBeStep(l, &run.requests[i])
	}
	if !ok {
		return step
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
	return step
}

// replyToStep writes the replies up to that of the step at an index of the batch, and publishes its messages.
func (s *Session) replyToStep(x *execution, at int, out *op.Outcome) {
	b := &s.batch
	s.replyBefore(x, at, nil)
	offset := x.w.Len()
	if out.Err != nil {
		x.w.Error(command.ErrorText(out.Err))
		s.audit.noteReply(x.w.Bytes()[offset:], b.lines[at].commands()...)
	} else {
		var reply command.LeaderReply
		reply, s.pubsub.outbox = s.decodeLeaderReply(out.Value)
		s.pubsub.publishOutbox()
		reply.Write(x.w)
	}
	b.replied, b.requests[at].Failed = at+1, command.IsError(x.w, offset)
	if queue := b.lines[at].queue; queue != nil && !b.requests[at].Failed {
		s.h.countQueued(queue, s.h.Now().Sub(x.began))
	}
}
