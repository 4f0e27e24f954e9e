package commands

import (
	"bytes"
	"errors"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Pipelined writes of different keys under the same guards commit as one transaction. Otherwise each
// would wait for the commit of the one before it.

// Limits of such a batch.
const (
	guardedBatchWrites = 256
	guardedBatchBytes  = 256 << 10
)

// guardedBatch is the state of a batch whose requests are guarded writes.
type guardedBatch struct {
	guards command.Guards
	keys   map[string]bool
	bytes  int
}

// admits reports whether a request can join the batch. A key that is written twice needs two
// revisions, and so two transactions.
func (b *guardedBatch) admits(w *command.GuardedWrite) bool {
	if b == nil || w == nil || len(b.keys) == guardedBatchWrites || b.bytes+op.Size(w.Write) > guardedBatchBytes {
		return false
	}
	g := &b.guards
	if (g.Held == nil) != (w.Held == nil) || (g.Attach == nil) != (w.Attach == nil) {
		return false
	}
	return (g.Held == nil || g.Held.Token == w.Held.Token && bytes.Equal(g.Held.Name, w.Held.Name)) &&
		(g.Attach == nil || g.Attach.ID == w.Attach.ID) && !b.keys[string(w.Write.Target().Key)]
}

// addGuarded appends r to a guarded batch and reports whether it is a guarded write. It first flushes
// a batch that r cannot join.
func (s *Session) addGuarded(x *execution, r *command.Request) bool {
	b, w := &s.batch, r.GuardedWrite()
	if !b.guarded.admits(w) && (w != nil || b.guarded != nil) {
		s.flush(x)
	}
	if w == nil {
		return false
	}
	if b.guarded == nil {
		b.guarded = &guardedBatch{guards: w.Guards, keys: map[string]bool{}}
	}
	b.guarded.keys[string(w.Write.Target().Key)] = true
	b.guarded.bytes += op.Size(w.Write)
	b.requests, b.lines = append(b.requests, *r), append(b.lines, batchedLine{commandLine: s.txn.command})
	return true
}

// runGuardedBatch executes guarded writes and writes their replies. If a guard fails or the
// transaction conflicts, it executes them one by one.
func (s *Session) runGuardedBatch(x *execution, requests []command.Request) {
	s.AdvanceReplicaSession()
	var results []op.Result
	var err error
	done, ops := false, guardedOps(requests)
	if len(requests) > 1 {
		results, done, err = s.h.Backend.Atomic(x.ctx, ops, nil)
	}
	separately := !done && (err == nil || errors.Is(err, coord.ErrConflict) || errors.Is(err, router.ErrTooLarge))
	c, each := s.NewCall(x.w), len(ops)/len(requests)
	for i := range requests {
		r, mark, failure := &requests[i], x.w.Len(), err
		if separately {
			failure = r.Run(x.ctx, c)
		} else if last := (i+1)*each - 1; err == nil {
			out := command.Outcomes(results[last : last+1])
			if failure = s.h.Limits.FirstError(ops[last:], out); failure == nil {
				r.GuardedWrite().Reply(x.w, command.ReplyInput{Results: out})
			}
		}
		if failure != nil {
			x.w.Error(command.ErrorText(failure))
		}
		r.Failed = command.IsError(x.w, mark)
	}
}

// guardedOps returns the operations of guarded writes as one transaction.
func guardedOps(requests []command.Request) (ops []op.Op) {
	for i := range requests {
		w := *requests[i].GuardedWrite()
		if w.Attach != nil {
			attach := *w.Attach
			attach.Ahead, w.Attach = uint32(i), &attach
		}
		ops = w.AppendOps(ops, w.Write)
	}
	return ops
}
