package commands

import (
	"bytes"
	"errors"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// Pipelined writes of different keys under the same preconditions commit as one transaction.
// Otherwise each would wait for the commit of the one before it.

// Limits of such a batch.
const (
	conditionalBatchWrites = 256
	conditionalBatchBytes  = 256 << 10
)

// conditionalBatch is the state of a batch whose requests are conditional writes.
type conditionalBatch struct {
	preconditions command.Preconditions
	keys          map[string]bool
	bytes         int
}

// admits reports whether a request can join the batch. A key that is written twice needs two
// revisions, and so two transactions.
func (b *conditionalBatch) admits(w *command.ConditionalWrite) bool {
	if b == nil || w == nil || len(b.keys) == conditionalBatchWrites || b.bytes+op.Size(w.Write) > conditionalBatchBytes {
		return false
	}
	pre := &b.preconditions
	if (pre.Held == nil) != (w.Held == nil) || (pre.Attach == nil) != (w.Attach == nil) {
		return false
	}
	return (pre.Held == nil || pre.Held.Token == w.Held.Token && bytes.Equal(pre.Held.Name, w.Held.Name)) &&
		(pre.Attach == nil || pre.Attach.ID == w.Attach.ID) && !b.keys[string(w.Write.Target().Key)]
}

// addConditional appends r to a conditional batch and reports whether it is a conditional write.
// It first flushes a batch that r cannot join.
func (s *Session) addConditional(x *execution, r *command.Request) bool {
	b, w := &s.batch, r.ConditionalWrite()
	if !b.conditional.admits(w) && (w != nil || b.conditional != nil) {
		s.flush(x)
	}
	if w == nil {
		return false
	}
	if b.conditional == nil {
		b.conditional = &conditionalBatch{preconditions: w.Preconditions, keys: map[string]bool{}}
	}
	b.conditional.keys[string(w.Write.Target().Key)] = true
	b.conditional.bytes += op.Size(w.Write)
	b.requests, b.lines = append(b.requests, *r), append(b.lines, batchedLine{commandLine: s.txn.command})
	return true
}

// runConditionalBatch executes conditional writes and writes their replies. If a precondition fails
// or the transaction conflicts, it executes them one by one.
func (s *Session) runConditionalBatch(x *execution, requests []command.Request) {
	s.AdvanceReplicaSession()
	var results []op.Result
	var err error
	done, ops := false, conditionalOps(requests)
	if len(requests) > 1 {
		results, done, err = s.h.Backend.Atomic(x.ctx, ops, nil)
	}
	separately := !done && (err == nil || errors.Is(err, coord.ErrConflict) || errors.Is(err, router.ErrTooLarge))
	c, each := s.NewCall(x.w), len(ops)/len(requests)
	for i := range requests {
		r, offset, failure := &requests[i], x.w.Len(), err
		switch {
		case separately && s.inDoubt:
			failure = resp.Error(errAfterUncertain)
		case separately:
			failure = r.Run(x.ctx, c)
		case err == nil:
			last := (i+1)*each - 1
			out := command.Outcomes(results[last : last+1])
			s.Written.Note(ops[last:last+1], out)
			failure = s.h.Limits.FirstError(ops[last:], out)
			if failure == nil {
				r.ConditionalWrite().Reply(x.w, command.ReplyInput{Results: out})
			}
		}
		if failure != nil {
			x.w.Error(command.ErrorText(failure))
		}
		r.Failed = command.IsError(x.w, offset)
		s.tracking.reportWrites(x.w)
	}
}

// conditionalOps returns the operations of conditional writes as one transaction.
func conditionalOps(requests []command.Request) (ops []op.Op) {
	for i := range requests {
		w := *requests[i].ConditionalWrite()
		if w.Attach != nil {
			attach := *w.Attach
			attach.Ahead, w.Attach = uint32(i), &attach
		}
		ops = w.AppendOps(ops, w.Write)
	}
	return ops
}
