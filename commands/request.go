package commands

import (
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// replyInput is what a replyFunc needs to write a reply.
type replyInput struct {
	results []op.Outcome // one per operation, all with status OK
	now     op.Timestamp // the current timestamp, if request.needsNow is set
	guard   replyGuard
}

// first returns the result of the request's first operation.
func (a replyInput) first() *op.Outcome { return &a.results[0] }

// replyFunc writes one reply.
type replyFunc func(w *resp.Writer, a replyInput)

// request is a parsed command. Exactly one of err, reply, changes, local and run is set.
type request struct {
	err      string        // the error reply for invalid arguments
	ops      []op.Op       // executed atomically; used with reply
	reply    replyFunc     // writes the reply from the results of ops
	needsNow bool          // reply needs the current time if a result has an expiry
	needsTS  bool          // reply shows the commit timestamp of a result
	wait     time.Duration // how long the single LockAcquire in ops waits; ignored in transactions
	// changes is set for KCHANGES, which is never part of a transaction or a batch.
	changes *changesRequest
	// pop is set together with run for a blocking pop. Transactions and scripts use only run,
	// which does not block.
	pop     *popCommand
	local   func(c *call)
	effect  localEffect // of local
	run     func(ctx context.Context, c *call) error
	lease   *leaseHooks  // set for some commands that use leases or IFHELD
	reads   trackedReads // the keys to track for client-side caching
	selects *op.DB       // set by SELECT, for the commands that follow

	row    *Command // the command to count in the statistics, or nil
	failed bool     // the reply was an error
}

// localEffect tells what must wait for a local request, which runs when its reply is written.
type localEffect byte

const (
	affectsAll     localEffect = iota // even the parsing of later commands
	affectsClients                    // later operations, whose results others could see first
	affectsNothing
)

// one returns the request for a single operation.
func one(o op.Op, reply replyFunc) request { return request{ops: []op.Op{o}, reply: reply} }

// batchable reports whether the request consists of operations that can share a log entry with
// others. Range reads and history reads cannot.
func (r *request) batchable() bool {
	for _, o := range r.ops {
		if op.Is(o, op.Standalone) {
			return false
		}
	}
	return r.run == nil
}

func (r *request) readOnly() bool {
	for _, o := range r.ops {
		if !o.ReadOnly() {
			return false
		}
	}
	return true
}

// write writes the reply of a batchable request from the outcomes of its operations.
func (r *request) write(ctx context.Context, c *call, outcomes []op.Outcome, now op.Timestamp) {
	switch {
	case r.err != "":
		c.w.Error(r.err)
	case r.local != nil:
		r.local(c)
	default:
		if err := c.s.h.limits.firstError(r.ops, outcomes); err != nil {
			c.w.Error(errorText(err))
			return
		}
		if err := r.applied(ctx, c, outcomes); err != nil {
			c.w.Error(errorText(err))
			return
		}
		r.succeed(ctx, c, outcomes, now)
	}
}

// applied runs the hook of a LEASE command.
func (r *request) applied(ctx context.Context, c *call, outcomes []op.Outcome) error {
	if r.lease == nil {
		return nil
	}
	return r.lease.applied(ctx, c, &outcomes[0].Result)
}

// succeed counts the request's key lookups and writes its reply. All outcomes have status OK.
func (r *request) succeed(ctx context.Context, c *call, outcomes []op.Outcome, now op.Timestamp) {
	for i, o := range r.ops {
		switch {
		case outcomes[i].Txn != nil: // it was too large for a log entry
			c.s.h.transactionEvents(o, &outcomes[i].Result, c.s.h.queueEvent)
		case !o.ReadOnly() || op.Is(o, op.Standalone) || o.Target().Space != op.SpaceKey:
		case outcomes[i].Found:
			c.s.h.stats.Hits.Add(1)
		default:
			c.s.h.stats.Misses.Add(1)
		}
	}
	r.reply(c.w, replyInput{results: outcomes, now: now, guard: c.s.replyGuard(ctx)})
}

// firstError returns the error of the first operation that failed.
func (l *Limits) firstError(ops []op.Op, outcomes []op.Outcome) error {
	for i := range outcomes {
		if err := outcomes[i].Err; err != nil {
			return err
		}
		if s := outcomes[i].Status; s != op.OK {
			return l.statusError(s, ops[i])
		}
	}
	return nil
}

// call is the environment in which a request executes.
type call struct {
	s     *Session
	w     *resp.Writer
	d     Doer // the Backend, a snapshot, or the surrounding transaction
	inTxn bool
	// ships is set while perform runs a command, which can then write the reply of another node.
	ships bool
}

// one runs a single operation.
func (c *call) one(ctx context.Context, o op.Op) (*op.Result, error) {
	out := c.doMetered(ctx, []op.Op{o}, 0)
	if err := c.s.h.limits.firstError([]op.Op{o}, out); err != nil {
		return nil, err
	}
	return &out[0].Result, nil
}

// all executes ops and returns the first error. It is not atomic by itself, so use it for reads or
// within a transaction.
func (c *call) all(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	return c.gather(ctx, ops, c.s.h.limits.firstError)
}

// gather executes ops in chunks. It stops when failed returns an error or the results exceed the
// reply limit.
func (c *call) gather(ctx context.Context, ops []op.Op, failed func([]op.Op, []op.Outcome) error) ([]op.Outcome, error) {
	l := &c.s.h.limits
	var out []op.Outcome
	replyBytes := 0
	for len(ops) > 0 {
		n := l.batchLen(ops)
		got := c.doMetered(ctx, ops[:n], l.ReplyBytes-replyBytes+1)
		for i := range got {
			replyBytes += valueBytes(&got[i].Result)
		}
		if replyBytes > l.ReplyBytes || firstDeferred(got) < n {
			return nil, resp.Error("ERR " + tooLarge("reply", l.ReplyBytes))
		}
		if err := failed(ops[:n], got); err != nil {
			return nil, err
		}
		// Writes have been applied unless they are part of a transaction, so they must not fail here.
		if c.inTxn || len(ops) > n {
			if err := c.s.growReply(ctx, replyBytes); err != nil {
				return nil, err
			}
		}
		out, ops = append(out, got...), ops[n:]
	}
	return out, nil
}

// valueBytes returns the total size of the keys and values in r.
func valueBytes(r *op.Result) int {
	n := len(r.Value)
	for i := range r.Items {
		n += len(r.Items[i].Key) + len(r.Items[i].Value)
	}
	return n
}

// batchLen returns how many of ops fit into one Backend call.
func (l *Limits) batchLen(ops []op.Op) int {
	reads := 0
	for i, o := range ops[:min(len(ops), l.BatchOps)] {
		if o.ReadOnly() {
			reads++
		}
		if reads == l.BatchReads {
			return i + 1
		}
	}
	return min(len(ops), l.BatchOps)
}

// transact runs fn in the surrounding transaction or in a new one. fn may run more than once, so it
// must not leave a partial reply. The whole command may also run on another node instead (see
// ship.go), so it must change nothing before this call, and must return the error as it is.
func (c *call) transact(ctx context.Context, fn func(tx *call) error) error {
	if c.inTxn {
		return fn(c)
	}
	line := &c.s.txn.command
	job := &coord.Job{Keys: line.appendKeys(nil), Run: func(d coord.Doer) error {
		return fn(&call{s: c.s, w: c.w, d: d, inTxn: true})
	}}
	if c.ships {
		job.Encode = func() []byte { return c.s.encodeShipment(c.w.Proto(), false, *line) }
	}
	_, err := c.s.txn.transact(ctx, job)
	return err
}

// snapshot returns a call whose reads see one consistent state: that of the surrounding
// transaction, or the current one.
func (c *call) snapshot(ctx context.Context) (*call, error) {
	if c.inTxn {
		return c, nil
	}
	d, _, err := c.s.h.backend.Snapshot(ctx, 0)
	if err != nil {
		return nil, err
	}
	return &call{s: c.s, w: c.w, d: d}, nil
}

const readLatestAttempts = 16

// readLatest runs fn on a current snapshot, outside any transaction. If a NOREV value that fn needs
// was replaced after the snapshot was taken, it runs fn again on a newer one.
func (c *call) readLatest(ctx context.Context, fn func(at *call) error) error {
	mark, proto, held := c.w.Len(), c.w.Proto(), c.s.memory.held()
	for try := 1; ; try++ {
		c.s.memory.releaseTo(held)
		at, err := c.snapshot(ctx)
		if err != nil {
			return err
		}
		reads := &replacedDetector{Doer: at.d}
		at.d = reads
		if err = fn(at); !reads.replaced || try == readLatestAttempts || ctx.Err() != nil {
			return err
		}
		c.w.Truncate(mark)
		c.w.SetProto(proto)
	}
}

// replacedDetector records whether a read found its NOREV value already replaced.
type replacedDetector struct {
	Doer
	replaced bool
}

func (l *replacedDetector) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := l.Doer.Do(ctx, ops)
	for i, o := range ops {
		l.replaced = l.replaced || out[i].Err == nil && op.Superseded(o, &out[i].Result)
	}
	return out
}

// perform executes any request. On an error that is not a resp.Error, what was written is to be
// taken back by the caller.
func (c *call) perform(ctx context.Context, r *request) error {
	switch {
	case r.err != "":
		return resp.Error(r.err)
	case r.local != nil:
		r.local(c)
		return nil
	case r.run != nil:
		c.s.advanceReplicaSession()
		return c.run(ctx, r)
	case r.lease != nil && r.lease.refusedInTxn != "" && c.inTxn:
		return resp.Error(r.lease.refusedInTxn)
	}
	if at, ok := c.d.(leaderTxn); ok && r.needsTS {
		if err := at.NeedTimestamps(); err != nil {
			return err
		}
	}
	out, err := c.atomically(ctx, r)
	if err == nil {
		err = r.applied(ctx, c, out)
	}
	if err != nil {
		return err
	}
	now, err := c.nowFor(ctx, r, out)
	if err != nil {
		return err
	}
	r.succeed(ctx, c, out, now)
	return nil
}

// run calls r.run, and writes the leader's reply if the command was shipped.
func (c *call) run(ctx context.Context, r *request) error {
	mark := c.w.Len()
	c.ships = !c.inTxn
	err := r.run(ctx, c)
	c.ships = false
	if reply, ok := err.(leaderReply); ok {
		c.w.Truncate(mark)
		reply.write(c.w)
		return nil
	}
	return err
}

// leaderTxn is a transaction that may be running at the leader, on top of writes that are in flight.
type leaderTxn interface {
	// NeedTimestamps precedes a read whose commit timestamp is part of the reply.
	NeedTimestamps() error
	// LocalTime returns the current timestamp without a request to the oracle, if ok is true.
	LocalTime() (now op.Timestamp, ok bool)
}

// atomically executes the operations of one request atomically.
func (c *call) atomically(ctx context.Context, r *request) (out []op.Outcome, err error) {
	if c.inTxn || len(r.ops) == 1 {
		return c.all(ctx, r.ops)
	}
	if r.readOnly() {
		if out, ok := c.readFromReplica(ctx, r.ops); ok {
			return out, nil
		}
		c.s.advanceReplicaSession()
		err = c.readLatest(ctx, func(at *call) error {
			out, err = at.all(ctx, r.ops)
			return err
		})
		return out, err
	}
	c.s.advanceReplicaSession()
	results, _, err := c.s.h.atomic(ctx, r.ops, nil)
	if err != nil {
		return nil, err
	}
	out = outcomes(results)
	return out, c.s.h.limits.firstError(r.ops, out)
}

func outcomes(results []op.Result) []op.Outcome {
	out := make([]op.Outcome, len(results))
	for i := range results {
		out[i].Result = results[i]
	}
	return out
}
