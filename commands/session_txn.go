package commands

import (
	"bytes"
	"context"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// sessionTxn is the transaction state of a session: the MULTI queue with its watched keys, or an
// interactive transaction. Only the connection's goroutine uses it.
type sessionTxn struct {
	s           *Session
	multi       *queue    // nil outside MULTI
	watched     []op.Seen // the watched keys, without duplicates
	interactive Txn       // nil outside BEGIN
}

// queue is what was said since MULTI.
type queue struct {
	requests []request
	lines    []queued  // of the requests
	user     *acl.User // whose rights they were judged by
	bytes    int       // that the arguments take
	broken   bool      // a command could not be queued: EXEC answers EXECABORT
	tracking bool      // CLIENT TRACKING is in it: how what comes behind it is tracked shows at EXEC
}

// argBytes is about what an argument takes in memory beside its own bytes, with the operation that is made of it.
const argBytes = 96

var queuedReply = request{local: func(c *call) { c.w.SimpleString("QUEUED") }}

// queued is a command line in MULTI, kept to be judged again at EXEC.
type queued struct {
	row  *Command
	args [][]byte
}

// enqueue puts a command in the queue of MULTI. An error in its arguments is its own element of EXEC's reply.
func (t *sessionTxn) enqueue(x *execution, row *Command, r request) {
	l, q := &t.s.h.limits, t.multi
	for _, a := range x.args {
		q.bytes += argBytes + len(a)
	}
	switch {
	case len(q.requests) >= l.QueuedCommands:
		t.refuse(x, fmt.Sprintf("ERR too many commands in MULTI (limit %d)", l.QueuedCommands))
	case q.bytes > l.QueuedBytes:
		t.refuse(x, "ERR "+tooLarge("MULTI", l.QueuedBytes))
	default:
		q.requests = append(q.requests, r)
		q.lines = append(q.lines, queued{row, x.args})
		t.s.info.queued.Store(int32(len(q.requests)))
		t.s.add(x, queuedReply)
	}
}

// refuse drops what was queued, for EXEC will not run it any more.
func (t *sessionTxn) refuse(x *execution, text string) {
	t.multi.broken = true
	t.multi.requests, t.multi.lines = nil, nil
	t.s.add(x, request{err: text})
}

func (t *sessionTxn) dropTransaction() {
	t.multi, t.watched = nil, nil
	t.s.info.queued.Store(-1)
	t.s.info.watches.Store(0)
}

// watch remembers the versions of keys. Of a key that is watched already the older version counts.
func (t *sessionTxn) watch(ctx context.Context, keys [][]byte) error {
	known := map[string]bool{}
	for _, w := range t.watched {
		known[string(w.Name.Key)] = true
	}
	var ops []op.Op
	p := parser{h: t.s.h}
	for _, k := range keys {
		if p.checkName(k); p.err != "" {
			return resp.Error(p.err)
		}
		if !known[string(k)] {
			known[string(k)] = true
			ops = append(ops, &op.Version{Name: op.Key(bytes.Clone(k))}) // what arrived with it goes
		}
	}
	if n := t.s.h.limits.Watches; len(t.watched)+len(ops) > n {
		return resp.Error(fmt.Sprintf("ERR too many watched keys (limit %d)", n))
	}
	c := &call{s: t.s, d: t.s.h.backend}
	out, err := c.all(ctx, ops)
	if err == nil && c.sweep(ctx, ops, out) {
		out, err = c.all(ctx, ops)
	}
	if err != nil {
		return err
	}
	for i := range out {
		t.watched = append(t.watched, op.Seen{Name: ops[i].Target(), TS: out[i].TS, Live: out[i].Found})
	}
	return nil
}

// exec writes the array of replies, or tells why there is none.
func (t *sessionTxn) exec(x *execution, q *queue, watched []op.Seen) (done bool, err error) {
	all := request{}
	plain := true
	for i := range q.requests {
		q.requests[i] = t.s.auth.recheck(q, i)
		plain = plain && q.requests[i].plain()
		all.ops = append(all.ops, q.requests[i].ops...)
	}
	if !plain || len(all.ops) == 0 && len(watched) > 0 {
		return t.execSteps(x, q, watched)
	}
	out, done, err := t.execOps(x.ctx, &all, watched)
	if err != nil || !done {
		return done, err
	}
	x.w.Array(len(q.requests))
	t.s.replyAll(x.ctx, &call{s: t.s, w: x.w, d: t.s.h.backend}, q.requests, out)
	return true, nil
}

// execOps runs all operations of a transaction at one point. When all are reads, one snapshot is that point.
func (t *sessionTxn) execOps(ctx context.Context, all *request, watched []op.Seen) (out []op.Outcome, done bool, err error) {
	if len(watched) > 0 || !all.readOnly() {
		results, done, err := t.s.h.backend.Atomic(ctx, all.ops, watched)
		return outcomes(results), done, err
	}
	if len(all.ops) == 0 {
		return nil, true, nil
	}
	at, _, err := t.s.h.backend.Snapshot(ctx, 0)
	if err != nil {
		return nil, false, err
	}
	out, err = (&call{s: t.s, d: at}).gather(ctx, all.ops, func(_ []op.Op, out []op.Outcome) error {
		for i := range out {
			if out[i].Err != nil {
				return out[i].Err
			}
		}
		return nil
	})
	return out, err == nil, err
}

// execSteps runs requests of several steps in one transaction. When it is run again, so is the writing of replies.
func (t *sessionTxn) execSteps(x *execution, q *queue, watched []op.Seen) (bool, error) {
	mark, proto := x.w.Len(), x.w.Proto()
	return t.transact(x.ctx, watched, func(tx Doer) error {
		x.w.Truncate(mark)
		x.w.SetProto(proto)
		x.w.Array(len(q.requests))
		c := &call{s: t.s, w: x.w, d: tx, inTxn: true}
		for i := range q.requests {
			r := t.s.auth.recheck(q, i) // an AUTH before it may have changed the user
			element := x.w.Len()
			if err := c.element(x.ctx, &r); err != nil {
				return err
			}
			if x.w.Len()-mark > t.s.h.limits.ReplyBytes {
				return resp.Error("ERR " + tooLarge("reply", t.s.h.limits.ReplyBytes))
			}
			q.requests[i].failed = isError(x.w, element)
		}
		return nil
	})
}

// transact runs fn as a transaction. What it publishes is sent once it has taken effect.
func (t *sessionTxn) transact(ctx context.Context, watched []op.Seen, fn func(tx Doer) error) (bool, error) {
	done, err := t.s.h.backend.Transact(ctx, watched, func(tx Doer) error {
		t.s.pubsub.outbox = nil
		return fn(tx)
	})
	if done && err == nil {
		t.s.pubsub.publishAll()
	}
	t.s.pubsub.outbox = nil
	return done, err
}

func (t *sessionTxn) begin(ctx context.Context, o coord.BeginOptions, at asof) (txn Txn, err error) {
	if at.set {
		if o.AsOf, err = t.s.h.resolveAsOf(ctx, at); err != nil {
			return nil, err
		}
	}
	return t.s.h.backend.Begin(ctx, o)
}

// endTxn gives the transaction that a command ends; nil, with the error written, when there is none.
func (t *sessionTxn) endTxn(x *execution, none string) Txn {
	txn := t.interactive
	if t.interactive = nil; txn == nil {
		if t.multi != nil {
			t.multi.broken = true
		}
		x.w.Error(none)
	}
	return txn
}

// rollback drops the transaction of BEGIN, if there is one.
func (t *sessionTxn) rollback() {
	if t.interactive != nil {
		t.interactive.Rollback()
		t.interactive, t.s.pubsub.outbox = nil, nil
	}
}

// inTxn executes a request in the transaction of BEGIN.
func (t *sessionTxn) inTxn(x *execution, r *request) {
	t.s.flush(x)
	mark, proto, sent := x.w.Len(), x.w.Proto(), len(t.s.pubsub.outbox)
	err := t.step(x, r)
	if err != nil {
		t.s.pubsub.takeBack(sent)
		x.w.Truncate(mark)
		x.w.SetProto(proto)
		x.w.Error(errorText(err))
	}
	r.failed = isError(x.w, mark)
	t.s.tracking.confirm(*r)
	t.s.took(x, x.args, *r)
	t.s.send(x)
}

func (t *sessionTxn) step(x *execution, r *request) error {
	if r.err != "" || r.local != nil {
		return (&call{s: t.s, w: x.w, d: t.s.h.backend, inTxn: true}).perform(x.ctx, r)
	}
	return t.interactive.Step(x.ctx, func(d Doer) error {
		return (&call{s: t.s, w: x.w, d: d, inTxn: true}).perform(x.ctx, r)
	})
}
