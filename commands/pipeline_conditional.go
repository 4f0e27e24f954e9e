package commands

import (
	"bytes"
	"errors"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// A write with LEASE or IFHELD cannot be a step, because it uses a lease or a lock. Adjacent writes of different keys
// under the same preconditions are one transaction instead, up to these limits.
const (
	conditionalWritesMax = 256
	conditionalBytesMax  = 256 << 10
)

// conditionalOps returns the number of requests that form the first transaction, which is at least one, and its
// operations. A key that is written twice needs two revisions, and so two transactions.
func conditionalOps(requests []command.Request) (n int, ops []op.Op) {
	first, keys, size := requests[0].ConditionalWrite(), map[string]bool{}, 0
	for ; n < min(len(requests), conditionalWritesMax); n++ {
		w := requests[n].ConditionalWrite()
		if w == nil || !samePreconditions(first.Preconditions, w.Preconditions) || keys[string(w.Write.Target().Key)] {
			break
		}
		size += op.Size(w.Write)
		if n > 0 && size > conditionalBytesMax {
			break
		}
		keys[string(w.Write.Target().Key)] = true
		pre := w.Preconditions
		if pre.Attach != nil {
			pre.Attach = new(*pre.Attach)
			pre.Attach.Ahead = uint32(n)
		}
		ops = pre.AppendOps(ops, w.Write)
	}
	return n, ops
}

func samePreconditions(a, b command.Preconditions) bool {
	if (a.Held == nil) != (b.Held == nil) || (a.Attach == nil) != (b.Attach == nil) {
		return false
	}
	return (a.Held == nil || a.Held.Token == b.Held.Token && bytes.Equal(a.Held.Name, b.Held.Name)) &&
		(a.Attach == nil || a.Attach.ID == b.Attach.ID)
}

// commitConditional runs the transaction of conditionalOps and writes the replies. It returns false, and has changed
// nothing, if the requests must run one by one.
func (s *Session) commitConditional(x *execution, requests []command.Request, ops []op.Op) bool {
	s.AdvanceReplicaSession()
	results, done, err := s.h.Backend.Atomic(x.ctx, ops, nil)
	if !done && (err == nil || errors.Is(err, coord.ErrConflict) || errors.Is(err, router.ErrTooLarge)) {
		return false
	}
	out, each := make([]op.Outcome, len(requests)), len(ops)/len(requests)
	for i := range requests {
		w := requests[i].ConditionalWrite()
		requests[i].Ops, requests[i].Reply, requests[i].Lease = []op.Op{w.Write}, w.Reply, nil
		out[i].Err = err
		if err == nil {
			out[i].Result = results[(i+1)*each-1]
		}
	}
	s.writeReplies(x.ctx, s.NewCall(x.w), requests, out)
	s.recordCalls(x, x.args, requests...)
	return true
}
