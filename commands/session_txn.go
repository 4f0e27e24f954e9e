package commands

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/memory"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
	"kahuna/txn/commit"
	"kahuna/txn/coord"
)

// sessionTxn is the transaction state of a session: the MULTI queue with its watched keys, or an
// interactive transaction. Only the connection's goroutine uses it.
type sessionTxn struct {
	s           *Session
	multi       *multiQueue      // nil outside MULTI
	watched     []op.ReadVersion // the watched keys, without duplicates
	command     commandLine      // the command that is running or blocked
	past        bool             // the interactive transaction has ASOF
	interactive command.Txn      // nil outside BEGIN
	readOnly    bool             // of the interactive transaction
	// doomed is the reply to all further commands of an interactive transaction that cannot commit; see session_doom.go.
	doomed string
	// missingScripts has the calls that got NOSCRIPT in the interactive transaction, and have not been repeated.
	missingScripts map[scriptCall]struct{}
	// inStep is set while runInteractive executes a command and writes its reply.
	inStep bool
	// beginFailed is set while the commands of a failed BEGIN are refused; see session_failedbegin.go.
	beginFailed bool
	// inputWait is how long the session then waits for the rest of the pipeline.
	inputWait time.Duration
	exact     exactScripts
}

// multiQueue holds the commands queued since MULTI.
type multiQueue struct {
	requests []command.Request
	lines    []commandLine // the command line of each request
	user     *acl.User     // the permissions with which they were authorized
	db       op.DB         // the database after the queued commands
	bytes    int           // memory of the arguments
	broken   bool          // a command could not be queued, so EXEC returns EXECABORT
	tracking bool          // it contains CLIENT TRACKING, which affects the later reads
}

// withoutPublish returns the lines other than PUBLISH and SPUBLISH.
func (q *multiQueue) withoutPublish() []commandLine {
	return slices.DeleteFunc(slices.Clone(q.lines), commandLine.publishes)
}

// argBytes estimates the memory overhead of a queued argument, including the operation built from
// it.
const argBytes = 96

var queuedReply = command.Request{Effect: command.AffectsNothing, Local: func(c *command.Call) { c.W.SimpleString("QUEUED") }}

// enqueue adds a command to the MULTI queue. An argument error becomes that command's element in
// the reply to EXEC.
func (t *sessionTxn) enqueue(x *execution, row *command.Row, r command.Request) {
	l, q := &t.s.h.Limits, t.multi
	for _, a := range x.args {
		q.bytes += argBytes + len(a)
	}
	switch {
	case len(q.requests) >= l.QueuedCommands:
		t.abortQueue(x, fmt.Sprintf("ERR too many commands in MULTI (limit %d)", l.QueuedCommands))
	case q.bytes > l.QueuedBytes:
		t.abortQueue(x, "ERR "+command.TooLarge("MULTI", l.QueuedBytes))
	case r.Err != "" && isAssertion(x.args):
		t.abortQueue(x, r.Err)
	case q.broken: // EXEC will fail, so the command is not kept
		t.s.add(x, queuedReply)
	default:
		if err := t.s.Memory.Reserve(x.ctx, memory.Transaction, q.bytes); err != nil {
			t.abortQueue(x, command.ErrorText(err))
			return
		}
		if q.requests == nil {
			q.requests, q.lines = make([]command.Request, 0, 2), make([]commandLine, 0, 2)
		}
		q.requests = append(q.requests, r)
		q.lines = append(q.lines, commandLine{row, x.args, q.db})
		if r.Selects != nil {
			q.db = *r.Selects
		}
		t.s.info.queued.Store(int32(len(q.requests)))
		t.s.add(x, queuedReply)
	}
}

// abortQueue replies with an error and frees the queue, which EXEC will no longer run.
func (t *sessionTxn) abortQueue(x *execution, text string) {
	t.multi.broken = true
	t.multi.requests, t.multi.lines = nil, nil
	t.s.Memory.Account.Set(memory.Transaction, 0)
	t.s.add(x, command.Request{Err: text})
}

func (t *sessionTxn) startMulti() {
	t.multi = &multiQueue{user: t.s.auth.entry.Load().User(), db: t.s.database()}
	t.s.info.queued.Store(0)
}

func (t *sessionTxn) discardMulti() {
	t.multi, t.watched = nil, nil
	t.s.info.queued.Store(-1)
	t.s.info.watches.Store(0)
}

// watch records the current versions of keys. A key that is already watched keeps its older
// version.
func (t *sessionTxn) watch(ctx context.Context, keys [][]byte) error {
	known := map[string]bool{}
	for _, w := range t.watched {
		known[string(w.Name.Key)] = true
	}
	var ops []op.Op
	p := command.Parser{Client: &t.s.Client, DB: t.s.database()}
	for _, k := range keys {
		if len(k) == 0 {
			continue // it can never change
		}
		k = p.Qualify(k)
		p.CheckName(k)
		if p.Err != "" {
			return resp.Error(p.Err)
		}
		if !known[string(k)] {
			known[string(k)] = true
			ops = append(ops, &op.Version{Name: op.Key(bytes.Clone(k))}) // do not retain the read buffer
		}
	}
	if n := t.s.h.Limits.Watches; len(t.watched)+len(ops) > n {
		return resp.Error(fmt.Sprintf("ERR too many watched keys (limit %d)", n))
	}
	c := t.s.NewCall(nil)
	out, err := c.All(ctx, ops)
	if err == nil && deleteExpired(ctx, c, ops, out) {
		out, err = c.All(ctx, ops)
	}
	if err != nil {
		return err
	}
	for i := range out {
		t.watched = append(t.watched, op.ReadVersion{Name: ops[i].Target(), TS: out[i].TS, Live: out[i].Found})
	}
	return nil
}

// exec runs the queue and writes the array of replies. done is false if a watched key has changed.
func (t *sessionTxn) exec(x *execution, q *multiQueue, watched []op.ReadVersion) (done bool, err error) {
	all := command.Request{}
	plain := true
	for i := range q.requests {
		q.requests[i] = t.s.auth.reauthorize(q, i)
		if denied := q.requests[i].Err; denied != "" && isAssertion(q.lines[i].args) {
			return false, resp.Error(denied)
		}
		plain = plain && q.requests[i].Batchable()
		all.Ops = append(all.Ops, q.requests[i].Ops...)
	}
	offset, proto := x.w.Len(), x.w.Proto()
	job := &coord.Job{Ops: all.Ops, Watches: watched}
	switch {
	case !plain || len(all.Ops) == 0 && len(watched) > 0:
		job = t.queueAsFunction(x, q, watched)
	case len(watched) == 0 && all.ReadOnly():
		return true, t.execReads(x, q, all.Ops)
	}
	if t.s.auth.entry.Load().User() == q.user {
		job.Encode = func() []byte {
			if job.Run == nil {
				return t.s.encodeShipment(proto, true, q.withoutPublish()...)
			}
			return t.s.encodeShipment(proto, true, q.lines...)
		}
	}
	out, err := t.transact(x.ctx, job)
	if reply, ok := err.(command.LeaderReply); ok {
		x.w.Truncate(offset)
		return true, t.writeLeaderReply(x, q, reply)
	}
	if out.Done && job.Run == nil {
		t.writeReplies(x, q, command.Outcomes(out.Results))
	}
	if !out.Done && err == nil {
		err = assertionError(job.Ops, out.Results)
	}
	return out.Done, err
}

// writeLeaderReply writes the reply of an EXEC that an Executor has run without its PUBLISH commands. They run now, as
// after any other commit of known operations, so that no shared commit waits while the nodes count subscribers.
func (t *sessionTxn) writeLeaderReply(x *execution, q *multiQueue, reply command.LeaderReply) error {
	shipped := len(q.withoutPublish())
	if shipped == len(q.lines) {
		reply.Write(x.w)
		return nil
	}
	others, err := resp.Elements(reply)
	if err != nil || len(others) != shipped {
		return commit.ErrRepliesLost
	}
	x.w.Array(len(q.lines))
	for i, line := range q.lines {
		if line.publishes() {
			t.s.writeReplies(x.ctx, t.s.NewCall(x.w), q.requests[i:i+1], nil, nil)
			continue
		}
		x.w.Raw(others[0])
		others = others[1:]
	}
	return nil
}

// writeReplies writes the reply of EXEC from the outcomes of all operations.
func (t *sessionTxn) writeReplies(x *execution, q *multiQueue, out []op.Outcome) {
	x.w.Array(len(q.requests))
	t.s.writeReplies(x.ctx, t.s.NewCall(x.w), q.requests, nil, out)
}

// execReads runs a queue without writes or watches on a snapshot.
func (t *sessionTxn) execReads(x *execution, q *multiQueue, ops []op.Op) (err error) {
	var out []op.Outcome
	if len(ops) > 0 {
		out, err = t.s.NewCall(x.w).ReadAll(x.ctx, ops, func(_ []op.Op, out []op.Outcome) error {
			for i := range out {
				if out[i].Err != nil {
					return out[i].Err
				}
			}
			return nil
		})
	}
	if err == nil {
		t.writeReplies(x, q, out)
	}
	return err
}

// queueAsFunction returns the job that runs the requests in order. Each attempt rewrites the replies.
func (t *sessionTxn) queueAsFunction(x *execution, q *multiQueue, watched []op.ReadVersion) *coord.Job {
	offset, proto := x.w.Len(), x.w.Proto()
	job := &coord.Job{Watches: watched, Run: func(tx coord.Doer) error {
		x.w.Truncate(offset)
		x.w.SetProto(proto)
		x.w.Array(len(q.requests))
		c := t.s.TxnCall(x.w, tx)
		if err := q.assertBeforeSideEffects(x.ctx, c); err != nil {
			return err
		}
		for i := range q.requests {
			r := t.s.auth.reauthorize(q, i) // an earlier AUTH may have changed the user
			element := x.w.Len()
			if err := performQueued(x.ctx, c, &r, &q.lines[i]); err != nil {
				return err
			}
			if err := t.s.GrowReply(x.ctx, x.w.Len()-offset); err != nil {
				return err
			}
			q.requests[i].Failed = command.IsError(x.w, element)
		}
		return nil
	}}
	for i := range q.lines {
		job.Keys = q.lines[i].appendKeys(job.Keys)
	}
	return job
}

// transact runs a job and publishes its messages after the commit. If an Executor ran the job, the error is
// the LeaderReply.
func (t *sessionTxn) transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	if run := job.Run; run != nil {
		held := t.s.Memory.Held()
		var last error
		job.Run = func(tx coord.Doer) error {
			if errors.Is(last, script.ErrKilled) { // The validation of its reads may still ask for a retry.
				return last
			}
			t.s.Memory.ReleaseTo(held)
			t.s.audit.discard()
			t.s.pubsub.outbox = nil
			last = run(tx)
			return last
		}
		if encode := job.Encode; encode != nil {
			job.Encode = func() []byte {
				if errors.Is(last, script.ErrKilled) || len(t.exact) > 0 {
					return nil
				}
				return encode()
			}
		}
	}
	var out coord.Outcome
	err := t.exact.repeat(func() (err error) {
		out, err = t.s.h.Backend.Transact(ctx, job)
		return err
	})
	if out.Reply != nil {
		t.s.audit.discard() // The entries are those of an attempt that has not committed.
	}
	if !out.Done || err != nil {
		t.s.audit.discardWrites()
	}
	t.s.audit.recordPending(0, out.Done && err == nil, err)
	if out.Done && err == nil {
		if out.Reply != nil {
			err, t.s.pubsub.outbox = t.s.decodeLeaderReply(out.Reply)
		}
		t.s.pubsub.publishOutbox()
	}
	t.s.pubsub.outbox = nil
	return out, err
}

func (t *sessionTxn) begin(ctx context.Context, o coord.BeginOptions, at command.AsOfTime) (txn command.Txn, err error) {
	o.AsOf, err = t.s.h.ResolveAsOf(ctx, at)
	if err != nil {
		return nil, err
	}
	txn, err = t.s.h.Backend.Begin(ctx, o)
	return txn, at.Explain(err)
}

// takeInteractive detaches and returns the interactive transaction. If there is none, it writes the
// error none and returns nil.
func (t *sessionTxn) takeInteractive(x *execution, none string) command.Txn {
	txn := t.interactive
	t.interactive = nil
	if txn == nil {
		if t.multi != nil {
			t.multi.broken = true
		}
		x.w.Error(none)
	}
	return txn
}

// rollback aborts the interactive transaction, if there is one.
func (t *sessionTxn) rollback() {
	if t.interactive != nil {
		t.interactive.Rollback()
		t.s.audit.recordPending(0, false, nil)
		t.interactive, t.s.pubsub.outbox = nil, nil
	}
}

// runInteractive executes a request in the interactive transaction.
func (t *sessionTxn) runInteractive(x *execution, r *command.Request) {
	t.s.flush(x)
	offset, proto, sent := x.w.Len(), x.w.Proto(), len(t.s.pubsub.outbox)
	held, audited := t.s.Memory.Held(), len(t.s.audit.pending)
	t.inStep = true
	err := t.reserveStep(x, r)
	if err == nil {
		err = t.exact.repeat(func() error {
			t.s.pubsub.truncateOutbox(sent)
			t.s.audit.recordPending(audited, false, nil)
			return t.step(x, r)
		})
		t.retain((t.s.Memory.Held() - held) / 2) // the working set keeps the results
	}
	if err != nil {
		t.s.pubsub.truncateOutbox(sent)
		t.s.audit.recordPending(audited, false, nil)
		x.w.SetProto(proto)
	}
	if err != nil && isAssertion(x.args) {
		t.noteFailedAssertion(command.ErrorText(err))
	}
	t.s.complete(x, r, offset, err)
	t.inStep = false
	t.noteStep(r.Row, x.args, x.w.Bytes()[offset:], err)
	t.s.sendIfDue(x)
}

// reserveStep reserves memory for what the interactive transaction keeps of the current command.
func (t *sessionTxn) reserveStep(x *execution, r *command.Request) error {
	if t.doomed != "" {
		return resp.Error(t.doomed)
	}
	if r.Err != "" || r.Local != nil {
		return nil
	}
	bytes := t.s.Memory.Account.Held(memory.Transaction)
	for _, a := range x.args {
		bytes += argBytes + len(a)
	}
	return t.s.Memory.Reserve(x.ctx, memory.Transaction, min(bytes, t.s.h.Limits.TransactionBytes))
}

// retain records that the interactive transaction keeps more bytes.
func (t *sessionTxn) retain(bytes int) {
	a := t.s.Memory.Account
	a.Set(memory.Transaction, min(a.Held(memory.Transaction)+max(bytes, 0), t.s.h.Limits.TransactionBytes))
}

// releaseEnded releases the memory of a transaction that has ended.
func (t *sessionTxn) releaseEnded() {
	if t.multi == nil && t.interactive == nil {
		t.doomed, t.missingScripts = "", nil
		t.s.audit.recordPending(0, false, nil) // COMMIT has recorded what it committed
		t.s.Memory.Account.Set(memory.Transaction, 0)
	}
}

func (t *sessionTxn) step(x *execution, r *command.Request) error {
	if r.Err != "" || r.Local != nil {
		return t.s.TxnCall(x.w, t.s.h.Backend).Perform(x.ctx, r)
	}
	return t.interactive.Step(x.ctx, func(d command.Doer) error {
		return t.s.TxnCall(x.w, d).Perform(x.ctx, r)
	})
}
