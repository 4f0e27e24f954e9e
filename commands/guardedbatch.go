package commands

import (
	"bytes"
	"errors"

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

// guardedWrite is a write of a key with LEASE or IFHELD.
type guardedWrite struct {
	guards
	write op.Op
	reply replyFunc
}

func (r *request) guardedWrite() *guardedWrite {
	if r.lease == nil {
		return nil
	}
	return r.lease.guarded
}

// guardedBatch is the state of a batch whose requests are guarded writes.
type guardedBatch struct {
	guards guards
	keys   map[string]bool
	bytes  int
}

// admits reports whether a request can join the batch. A key that is written twice needs two
// revisions, and so two transactions.
func (b *guardedBatch) admits(w *guardedWrite) bool {
	if b == nil || w == nil || len(b.keys) == guardedBatchWrites || b.bytes+op.Size(w.write) > guardedBatchBytes {
		return false
	}
	g := &b.guards
	if (g.held == nil) != (w.held == nil) || (g.attach == nil) != (w.attach == nil) {
		return false
	}
	return (g.held == nil || g.held.Token == w.held.Token && bytes.Equal(g.held.Name, w.held.Name)) &&
		(g.attach == nil || g.attach.ID == w.attach.ID) && !b.keys[string(w.write.Target().Key)]
}

// addGuarded appends r to a guarded batch and reports whether it is a guarded write. It first flushes
// a batch that r cannot join.
func (s *Session) addGuarded(x *execution, r *request) bool {
	b, w := &s.batch, r.guardedWrite()
	if !b.guarded.admits(w) && (w != nil || b.guarded != nil) {
		s.flush(x)
	}
	if w == nil {
		return false
	}
	if b.guarded == nil {
		b.first, b.guarded = x.args, &guardedBatch{guards: w.guards, keys: map[string]bool{}}
	}
	b.guarded.keys[string(w.write.Target().Key)] = true
	b.guarded.bytes += op.Size(w.write)
	b.requests = append(b.requests, *r)
	return true
}

// runGuardedBatch executes guarded writes and writes their replies. If a guard fails or the
// transaction conflicts, it executes them one by one.
func (s *Session) runGuardedBatch(x *execution, requests []request) {
	s.advanceReplicaSession()
	var results []op.Result
	var err error
	done, ops := false, guardedOps(requests)
	if len(requests) > 1 {
		results, done, err = s.h.backend.Atomic(x.ctx, ops, nil)
	}
	separately := !done && (err == nil || errors.Is(err, coord.ErrConflict) || errors.Is(err, router.ErrTooLarge))
	c, each := &call{s: s, w: x.w, d: s.h.backend}, len(ops)/len(requests)
	for i := range requests {
		r, mark, failure := &requests[i], x.w.Len(), err
		if separately {
			failure = r.run(x.ctx, c)
		} else if last := (i+1)*each - 1; err == nil {
			out := outcomes(results[last : last+1])
			if failure = s.h.limits.firstError(ops[last:], out); failure == nil {
				r.guardedWrite().reply(x.w, replyInput{results: out})
			}
		}
		if failure != nil {
			x.w.Error(errorText(failure))
		}
		r.failed = isError(x.w, mark)
	}
}

// guardedOps returns the operations of guarded writes as one transaction.
func guardedOps(requests []request) (ops []op.Op) {
	for i := range requests {
		w := *requests[i].guardedWrite()
		if w.attach != nil {
			attach := *w.attach
			attach.Ahead, w.attach = uint32(i), &attach
		}
		ops = w.appendOps(ops, w.write)
	}
	return ops
}
