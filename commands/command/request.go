package command

import (
	"context"
	"errors"
	"math"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/txn/coord"
)

// ReplyInput is what a ReplyFunc needs to write a reply.
type ReplyInput struct {
	Results []op.Outcome // one per operation, all with status OK
	Now     op.Timestamp // the current timestamp, if Request.NeedsNow is set
	Limiter ReplyLimiter
}

// First returns the result of the request's first operation.
func (a ReplyInput) First() *op.Outcome { return &a.Results[0] }

// ReplyFunc writes one reply.
type ReplyFunc func(w *resp.Writer, a ReplyInput)

// Request is a parsed command. One of Err, Reply, Local, Run and Block is set, or Block with Reply or Run.
type Request struct {
	Err      string    // the error reply for invalid arguments
	Ops      []op.Op   // executed atomically; used with Reply
	Reply    ReplyFunc // writes the reply from the results of Ops
	NeedsNow bool      // Reply needs the current time if a result has an expiry
	NeedsTS  bool      // Reply shows the commit timestamp of a result
	// Block is set for a command that may wait, and replaces Ops and Run outside transactions. It
	// writes the reply and returns nil if the command need not wait. received is when the command
	// arrived.
	Block   func(ctx context.Context, c *Call, received time.Time) (*Wait, error)
	Local   func(c *Call)
	Effect  LocalEffect // of Local
	Run     func(ctx context.Context, c *Call) error
	Lease   *LeaseHooks  // set for some commands that use leases or IFHELD
	Reads   TrackedReads // the keys to track for client-side caching
	Selects *op.DB       // set by SELECT, for the commands that follow

	Row    *Row // the command to count in the statistics, or nil
	Failed bool // the reply was an error
}

// Wait describes the wait of a command.
type Wait struct {
	Timeout time.Duration
	// Grants marks a wait whose success has an effect. CLIENT UNBLOCK ends it like its deadline, so
	// that a grant in flight is returned.
	Grants bool
	// EndsOnInput makes the next command of the connection end the wait like its deadline.
	EndsOnInput bool
	// Slice marks one part of a longer wait, which the client can continue on another connection.
	Slice bool
	// Begin must arrange for done to be called exactly once, from any goroutine. ctx ends with
	// DeadlineExceeded after the timeout. It ends with Canceled when the client disconnects, the
	// server stops, or CLIENT UNBLOCK names the session.
	Begin func(ctx context.Context, done func(op.Outcome))
	// Finish writes the reply.
	Finish func(ctx context.Context, c *Call, out op.Outcome) error
}

// ErrClientGone ends a blocking command without a reply and closes the connection.
var ErrClientGone = errors.New("the client has disconnected")

// LocalEffect tells what must wait for a local request, which runs when its reply is written.
type LocalEffect byte

const (
	AffectsAll     LocalEffect = iota // even the parsing of later commands
	AffectsClients                    // later operations, whose results others could see first
	AffectsNothing
)

// One returns the request for a single operation.
func One(o op.Op, reply ReplyFunc) Request { return Request{Ops: []op.Op{o}, Reply: reply} }

// Transaction returns the request that runs fn with Call.Transact and then writes the value of its last
// attempt.
func Transaction(fn func(ctx context.Context, tx *Call) (reply any, err error)) Request {
	return Request{Run: func(ctx context.Context, c *Call) error {
		var reply any
		err := c.Transact(ctx, func(tx *Call) (err error) {
			reply, err = fn(ctx, tx)
			return err
		})
		return c.ReplyUnless(reply, err)
	}}
}

// Batchable reports whether the request consists of operations that can share a log entry with
// others. Range reads and history reads cannot.
func (r *Request) Batchable() bool {
	for _, o := range r.Ops {
		if op.Is(o, op.Standalone) {
			return false
		}
	}
	return r.Run == nil
}

func (r *Request) ReadOnly() bool {
	for _, o := range r.Ops {
		if !o.ReadOnly() {
			return false
		}
	}
	return true
}

// Write writes the reply of a batchable request from the outcomes of its operations.
func (r *Request) Write(ctx context.Context, c *Call, outcomes []op.Outcome, now op.Timestamp) {
	c.noteChanges(r.Row, r.Ops, outcomes)
	switch {
	case r.Err != "":
		c.W.Error(r.Err)
	case r.Local != nil:
		r.Local(c)
	default:
		err := c.Limits.FirstError(r.Ops, outcomes)
		if err == nil {
			err = r.applied(ctx, c, outcomes)
		}
		if err != nil {
			c.W.Error(ErrorText(err))
			return
		}
		r.Succeed(ctx, c, outcomes, now)
	}
}

// applied runs the hook of a LEASE command.
func (r *Request) applied(ctx context.Context, c *Call, outcomes []op.Outcome) error {
	if r.Lease == nil {
		return nil
	}
	return r.Lease.Applied(ctx, c, &outcomes[0].Result)
}

// Succeed counts the request's key lookups and writes its reply. All outcomes have status OK.
func (r *Request) Succeed(ctx context.Context, c *Call, outcomes []op.Outcome, now op.Timestamp) {
	for i, o := range r.Ops {
		switch {
		case !o.ReadOnly() || op.Is(o, op.Standalone) || o.Target().Space != op.SpaceKey:
		case outcomes[i].Found:
			c.Stats.Hits.Add(1)
		default:
			c.Stats.Misses.Add(1)
		}
	}
	if len(outcomes) == 1 && outcomes[0].ReadAt != 0 {
		now = outcomes[0].ReadAt
	}
	r.Reply(c.W, ReplyInput{Results: outcomes, Now: now, Limiter: ReplyLimiter{c.Client, ctx}})
}

// FirstError returns the error of the first operation that failed.
func (l *Limits) FirstError(ops []op.Op, outcomes []op.Outcome) error {
	for i := range outcomes {
		if err := outcomes[i].Err; err != nil {
			return err
		}
		if s := outcomes[i].Status; s != op.OK {
			return l.StatusError(s, ops[i])
		}
	}
	return nil
}

// Call is the environment in which a request executes.
type Call struct {
	*Client
	W     *resp.Writer
	Doer  Doer // the Backend, a snapshot, or the surrounding transaction
	InTxn bool
	// Row is the command of a script, a MULTI or a shipment that the call performs, or else nil.
	Row *Row
	// Ships is set while Perform runs a command, which can then write the reply of another node.
	Ships bool
	// ReplyUnused is set if a script ignores any reply but an error.
	ReplyUnused bool
}

// One runs a single operation.
func (c *Call) One(ctx context.Context, o op.Op) (*op.Result, error) {
	out := c.doMetered(ctx, []op.Op{o}, 0)
	if err := c.Limits.FirstError([]op.Op{o}, out); err != nil {
		return nil, err
	}
	return &out[0].Result, nil
}

// All executes ops and returns the first error. It is not atomic by itself, so use it for reads or
// within a transaction.
func (c *Call) All(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	return c.Gather(ctx, ops, c.Limits.FirstError)
}

// Gather executes ops in chunks. It stops when failed returns an error or the results of reads exceed
// the reply limit. That limit does not apply to writes: their error would leave them in effect, also in
// MULTI and scripts, and the client would never see what they have removed.
func (c *Call) Gather(ctx context.Context, ops []op.Op, failed func([]op.Op, []op.Outcome) error) ([]op.Outcome, error) {
	l := &c.Limits
	var out []op.Outcome
	replyBytes, limit := 0, l.ReplyBytes
	if op.FirstWrite(ops) >= 0 {
		limit = math.MaxInt - 1
	}
	for len(ops) > 0 {
		n := l.batchLen(ops)
		got := c.doMetered(ctx, ops[:n], limit-replyBytes+1)
		for i := range got {
			replyBytes += valueBytes(&got[i].Result)
		}
		if replyBytes > limit || FirstDeferred(got) < n {
			return nil, ReplyTooLarge(l.ReplyBytes)
		}
		if err := failed(ops[:n], got); err != nil {
			return nil, err
		}
		// Writes have been applied unless they are part of a transaction, so they must not fail here.
		if c.InTxn || len(ops) > n {
			if err := c.GrowReply(ctx, min(replyBytes, l.ReplyBytes)); err != nil {
				return nil, err
			}
		}
		if out == nil && n == len(ops) {
			return got, nil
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

// Transact runs fn in the surrounding transaction or in a new one. fn may run more than once, so it
// must not leave a partial reply. The whole command may also run on another node instead (see
// ship.go), so it must change nothing before this call, and must return the error as it is.
func (c *Call) Transact(ctx context.Context, fn func(tx *Call) error) error {
	if c.InTxn {
		return fn(c)
	}
	return c.Host.Transact(ctx, c, func(tx coord.Doer) error { return fn(c.TxnCall(c.W, tx)) })
}

// Snapshot returns a call whose reads see one consistent state: that of the surrounding
// transaction, or the current one.
func (c *Call) Snapshot(ctx context.Context) (*Call, error) {
	if c.InTxn {
		return c, nil
	}
	d, _, err := c.Backend.Snapshot(ctx, 0)
	if err != nil {
		return nil, err
	}
	return &Call{Client: c.Client, W: c.W, Doer: d}, nil
}

const snapshotAttempts = 16

// ReadTogether runs fn on the state that Snapshot returns. Outside a transaction, it runs fn again on a
// newer snapshot if a NOREV value that fn needs was replaced after the snapshot was taken.
func (c *Call) ReadTogether(ctx context.Context, fn func(at *Call) error) error {
	if c.InTxn {
		return fn(c)
	}
	offset, proto, held := c.W.Len(), c.W.Proto(), c.Memory.Held()
	for try := 1; ; try++ {
		c.Memory.ReleaseTo(held)
		at, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		reads := &replacedDetector{Doer: at.Doer}
		at.Doer = reads
		err = fn(at)
		if !reads.replaced || try == snapshotAttempts || ctx.Err() != nil {
			return err
		}
		c.W.Truncate(offset)
		c.W.SetProto(proto)
	}
}

// ReadAll is Gather within ReadTogether.
func (c *Call) ReadAll(ctx context.Context, ops []op.Op, failed func([]op.Op, []op.Outcome) error) (out []op.Outcome, err error) {
	err = c.ReadTogether(ctx, func(at *Call) error {
		out, err = at.Gather(ctx, ops, failed)
		return err
	})
	return out, err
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

// Perform executes any request. After an error, the caller must discard what Perform has written.
func (c *Call) Perform(ctx context.Context, r *Request) error {
	if !c.InTxn && r.Row != nil && r.Row.Has("readonly") {
		c.Work.SetReadOnly(true)
		defer c.Work.SetReadOnly(false)
	}
	switch {
	case r.Err != "":
		return resp.Error(r.Err)
	case r.Local != nil:
		r.Local(c)
		return nil
	case r.Run != nil:
		c.AdvanceReplicaSession()
		return c.run(ctx, r)
	case r.Lease != nil && r.Lease.RefusedInTxn != "" && c.InTxn:
		return resp.Error(r.Lease.RefusedInTxn)
	}
	if at, ok := c.Doer.(leaderTxn); ok && r.NeedsTS {
		if err := at.NeedTimestamps(); err != nil {
			return err
		}
	}
	out, err := c.atomically(ctx, r)
	if reply, ok := err.(LeaderReply); ok {
		reply.Write(c.W)
		return nil
	}
	if err == nil {
		err = r.applied(ctx, c, out)
	}
	if err != nil {
		return err
	}
	now, err := c.NowFor(ctx, r, out)
	if err != nil {
		return err
	}
	r.Succeed(ctx, c, out, now)
	return nil
}

// run calls r.run, and writes the leader's reply if the command was shipped.
func (c *Call) run(ctx context.Context, r *Request) error {
	offset := c.W.Len()
	c.Ships = !c.InTxn
	err := r.Run(ctx, c)
	c.Ships = false
	if reply, ok := err.(LeaderReply); ok {
		c.W.Truncate(offset)
		reply.Write(c.W)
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
func (c *Call) atomically(ctx context.Context, r *Request) (out []op.Outcome, err error) {
	if c.InTxn || len(r.Ops) == 1 {
		return c.All(ctx, r.Ops)
	}
	if r.ReadOnly() {
		if out, ok := c.readFromReplica(ctx, r.Ops); ok {
			return out, nil
		}
		c.AdvanceReplicaSession()
		return c.ReadAll(ctx, r.Ops, c.Limits.FirstError)
	}
	c.AdvanceReplicaSession()
	ships := c.Ships
	c.Ships = r.Row != nil && r.Lease == nil // Only the request of a whole command has a row.
	results, err := c.Host.Atomic(ctx, c, r.Ops)
	c.Ships = ships
	if err != nil {
		return nil, err
	}
	out = Outcomes(results)
	c.NoteChanges(r.Ops, out)
	return out, c.Limits.FirstError(r.Ops, out)
}

func Outcomes(results []op.Result) []op.Outcome {
	out := make([]op.Outcome, len(results))
	for i := range results {
		out[i].Result = results[i]
	}
	return out
}

// LeaderReply is the reply of a shipped command. Call.Transact returns it as an error, to end the
// command on this node, and Call.Perform writes it.
type LeaderReply []byte

// readFromReplica executes reads on one consistent state of a local replica. It returns false if no
// replica can serve them.
func (c *Call) readFromReplica(ctx context.Context, ops []op.Op) ([]op.Outcome, bool) {
	if c.Replicas == nil || c.Host.Tracking() || c.InTxn || c.Limits.batchLen(ops) < len(ops) {
		return nil, false
	}
	out, ok := c.Cluster.ReadReplicas(ctx, c.Replicas, ops, true)
	if !ok || c.Limits.FirstError(ops, out) != nil {
		return nil, false
	}
	return out, true
}

// NowFor returns a current timestamp if the reply of r needs one that its result lacks, and 0 otherwise.
func (c *Call) NowFor(ctx context.Context, r *Request, out []op.Outcome) (op.Timestamp, error) {
	if !r.NeedsNow || len(out) == 1 && out[0].ReadAt != 0 {
		return 0, nil
	}
	for i := range out {
		if out[i].ExpireAt == 0 {
			continue
		}
		if at, ok := c.Doer.(leaderTxn); ok {
			if now, ok := at.LocalTime(); ok {
				return now, nil
			}
		}
		return c.Backend.Timestamps(ctx, 1)
	}
	return 0, nil
}

// TrackedReads holds the keys that a tracking session is about to read.
type TrackedReads struct {
	Keys            [][]byte
	InvalidateAfter bool // they cannot be registered, so invalidate them after the reply
}

func (c *Call) ReplyTo(ctx context.Context, res *op.Result, reply ReplyFunc) {
	reply(c.W, ReplyInput{Results: []op.Outcome{{Result: *res}}, Limiter: ReplyLimiter{c.Client, ctx}})
}

func (LeaderReply) Error() string { return "the command ran at the leader, but its reply was lost" }

func (r LeaderReply) Write(w *resp.Writer) {
	if len(r) > 2 && r[0] == '-' {
		w.Error(string(r[1 : len(r)-2])) // counted in the error statistics
		return
	}
	w.Raw(r)
}
