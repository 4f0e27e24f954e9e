package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/taskgroup"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Defaults of Config.
const (
	DefaultTimeout      = 5 * time.Second
	DefaultMaxStaleness = 5 * time.Second
)

// Config holds the settings of a Router.
type Config struct {
	// Timeout limits each request, including its retries.
	Timeout time.Duration
	// MaxStaleness limits the age of the state that a replica read returns.
	MaxStaleness time.Duration
}

// Deps is what a Router needs from the rest of the node.
type Deps struct {
	Table      *Table
	Endpoint   *rpc.Endpoint
	Timestamps partition.Stamper
	// MergedInto returns the local replica that has recently subsumed a partition, or nil.
	MergedInto func(id uint32) *partition.Replica
	// CheckDisk returns an error while the disk is too full for writes.
	CheckDisk func() error
}

// Router sends operations to the leaders of their partitions and retries them as needed.
type Router struct {
	*Table

	ctx        context.Context // Ends when the node stops.
	endpoint   *rpc.Endpoint
	timestamps partition.Stamper
	mergedInto func(id uint32) *partition.Replica
	checkDisk  func() error
	timeout    time.Duration
	running    taskgroup.Group
	queues     forwardQueues
	senderID   atomic.Uint64
	timers     timerPool
	reads      ReplicaReader
}

// New returns a router and registers its RPC handlers. Its background work stops when ctx ends.
func New(ctx context.Context, cfg Config, deps Deps) *Router {
	r := &Router{
		Table:      deps.Table,
		ctx:        ctx,
		endpoint:   deps.Endpoint,
		timestamps: deps.Timestamps,
		mergedInto: deps.MergedInto,
		checkDisk:  deps.CheckDisk,
		timeout:    cfg.Timeout,
	}
	r.reads = ReplicaReader{r: r, maxStaleness: cfg.MaxStaleness}
	r.endpoint.Handle(rpc.Write, r.handleWrite)
	r.endpoint.Handle(rpc.Read, r.handleRead)
	r.endpoint.Handle(rpc.ReadSnapshots, r.handleReadEach)
	r.endpoint.Handle(rpc.ScanPartitions, r.handleTogether)
	r.endpoint.Handle(rpc.CloseTimestamp, r.handleClose)
	return r
}

// Timeout returns the time limit of a request.
func (r *Router) Timeout() time.Duration { return r.timeout }

// ReplicaReader returns the reader that serves READONLY connections from local replicas.
func (r *Router) ReplicaReader() *ReplicaReader { return &r.reads }

// TryOnLowDisk is like Try, but skips the local disk check. It is for writes that free space.
func (r *Router) TryOnLowDisk(ctx context.Context, ops []op.Op) []op.Outcome {
	return r.run(ctx, mvcc.Latest, ops, false)
}

// Limits of one request batch. A single operation may be larger, up to EntryBytesMax.
const (
	BatchOpsMax   = 512
	BatchBytesMax = 1 << 20
)

// EntryBytesMax is the size of the largest operation. Its writes must fit into one batch of the
// store.
const EntryBytesMax = 4<<20 + 64<<10

// The delay between retries doubles from BackoffMin to BackoffMax. The grace period that a new
// leader gives to reconnecting lock waiters (package partition) must exceed BackoffMax.
const (
	BackoffMin = time.Millisecond
	BackoffMax = 50 * time.Millisecond
)

// Do runs operations and returns one outcome for each. Operations on one partition run in order and
// share a batch where they fit. Operations on different partitions are not ordered. A range
// operation covers all partitions of its range, and runs after the operations before it and before
// those after it.
func (r *Router) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	return r.runChecked(ctx, mvcc.Latest, ops, true)
}

// Try is like Do, but an operation that finds the intent of a running transaction returns
// op.Conflict instead of waiting.
func (r *Router) Try(ctx context.Context, ops []op.Op) []op.Outcome {
	return r.runChecked(ctx, mvcc.Latest, ops, false)
}

// ReadAt runs read-only operations at a timestamp that the TSO has allocated. If a transaction
// might commit at or below it, the read waits, or returns op.Conflict if wait is false.
func (r *Router) ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome {
	return r.runChecked(ctx, at, ops, wait)
}

// Now allocates n consecutive timestamps and returns the first. It retries until the timeout.
func (r *Router) Now(ctx context.Context, n int) (op.Timestamp, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	first, err := r.timestamps.Next(ctx, n)
	for wait := BackoffMin; err != nil; wait = min(2*wait, BackoffMax) {
		if !clock.Pause(ctx, wait) {
			if errors.Is(err, context.DeadlineExceeded) {
				err = errors.New(noLeader)
			}
			return 0, fmt.Errorf("%w: no timestamp from the cluster's clock within %v: %w", ErrClusterDown, r.timeout, err)
		}
		first, err = r.timestamps.Next(ctx, n)
	}
	return first, nil
}

// Next is Now. It makes the Router a timestamp source that waits out a change of the TSO leader.
func (r *Router) Next(ctx context.Context, n int) (op.Timestamp, error) { return r.Now(ctx, n) }

func (r *Router) runChecked(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome {
	if err := r.checkDisk(); err != nil {
		return r.runWithoutWrites(ctx, at, ops, wait, err)
	}
	return r.run(ctx, at, ops, wait)
}

// runWithoutWrites fails the writes with why and runs the other operations. Writes that release
// locks or finish transactions still run.
func (r *Router) runWithoutWrites(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool, why error) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	var rest []op.Op
	var index []int
	for i, o := range ops {
		if o.ReadOnly() || frees(o) {
			rest, index = append(rest, o), append(index, i)
		} else {
			out[i].Err = why
		}
	}
	for k, end := range r.run(ctx, at, rest, wait) {
		out[index[k]] = end
	}
	return out
}

func frees(o op.Op) bool {
	switch o.(type) {
	case *op.LockRelease, *op.Decide, *op.Settle, *op.Resolve, *op.Forget:
		return true
	case *op.MetaPut: // small and rare; among them is what lets the history be collected
		return true
	}
	return false
}

func (r *Router) run(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	until := time.Now().Add(r.timeout)
	if len(ops) == 1 && r.tryFastPath(ctx, until, at, ops[0], &out[0]) {
		return out
	}
	// The fast path used up the time, and its operation is in no log.
	if !time.Now().Before(until) {
		out[0].Err = r.timeoutError(partition.ErrNotLeader)
		return out
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for from := 0; from < len(ops); {
		if isRangeOp(ops[from]) {
			out[from] = r.runRange(ctx, at, ops[from], wait)
			from++
			continue
		}
		end := from
		for end < len(ops) && !isRangeOp(ops[end]) {
			end++
		}
		t := task{r: r, ctx: ctx, at: at, ops: ops[from:end], out: out[from:end], wait: wait}
		t.run()
		from = end
	}
	return out
}

// task runs a sequence of single-partition operations to completion.
type task struct {
	r         *Router
	ctx       context.Context
	at        op.Timestamp
	ops       []op.Op
	out       []op.Outcome
	wait      bool
	remaining []int // The indexes of the operations without an outcome, in order.
	cause     error // Why the last round left some operations without an outcome.
	freed     bool  // Whether the last round resolved an intent.
	moved     bool  // Whether a partition has rejected a key that it no longer owns.
	intents   IntentResolver
	// batchLimit is the batch size after a log entry had no room for a whole batch, and 0 before.
	// See coalesce.go.
	batchLimit int
}

// run retries until every operation has an outcome.
func (t *task) run() {
	t.remaining = make([]int, len(t.ops))
	for i := range t.remaining {
		t.remaining[i] = i
	}
	wait := BackoffMin
	for {
		before := len(t.remaining)
		t.round()
		if len(t.remaining) == 0 {
			return
		}
		if (len(t.remaining) < before || t.freed) && t.cause == nil {
			wait = BackoffMin
			continue
		}
		if !clock.Pause(t.ctx, wait) {
			t.giveUp()
			return
		}
		wait = min(2*wait, BackoffMax)
	}
}

// giveUp fails the remaining operations after the deadline. None of them is in a log.
func (t *task) giveUp() {
	err := t.r.timeoutError(t.cause)
	switch {
	case t.cause == nil:
		err = fmt.Errorf("%w: the operation was not judged within %v", ErrTryAgain, t.r.timeout)
	case errors.Is(t.cause, ErrTryAgain):
		err = t.cause
	}
	for _, i := range t.remaining {
		t.out[i].Err = err
	}
}

const noLeader = "it has no leader that this node can reach"

// timeoutError returns the error for an operation that is in no log at its deadline.
func (r *Router) timeoutError(cause error) error {
	why := noLeader
	switch {
	case errors.Is(cause, partition.ErrNoClock):
		why = "there is no timestamp from the cluster's clock"
	// Only a read gets here, when no quorum confirmed it. An uncertain write ends at once.
	case errors.Is(cause, partition.ErrUncertain):
	case cause != nil && !errors.Is(cause, partition.ErrNotLeader):
		why = cause.Error()
	}
	return fmt.Errorf("%w: the range did not answer within %v: %s", ErrClusterDown, r.timeout, why)
}

// batch is the operations that go to one partition in one round.
type batch struct {
	id        uint32
	replica   *partition.Replica // The local replica, or nil.
	index     []int
	ops       []op.Op
	bytes     int
	coalesced map[int]*op.Multi // The coalesced operations, by index in ops.
	reads     bool
	full      bool
	pending   pendingBatch // Nil for reads at the local leader.
	err       error
}

// round sends each remaining operation once. It submits all writes and forwarded batches first, and
// runs the local reads while those are in flight.
func (t *task) round() {
	t.cause, t.freed = nil, false
	batches, rest := t.buildBatches()
	for _, b := range batches {
		t.send(b)
	}
	for _, b := range batches {
		if b.err == nil && b.pending == nil {
			results, err := b.replica.Read(t.ctx, t.at, b.ops)
			rest = t.finishBatch(b, results, err, rest)
		}
	}
	for _, b := range batches {
		if b.err != nil || b.pending != nil {
			results, err := b.await(t.ctx)
			rest = t.finishBatch(b, results, err, rest)
		}
	}
	slices.Sort(rest)
	t.remaining = rest
}

// buildBatches groups the remaining operations by partition. An operation that does not fit its
// batch waits for the next round, as do all later operations on that partition.
func (t *task) buildBatches() (batches []*batch, rest []int) {
	routes := t.r.routes.Load()
	most := BatchOpsMax
	if t.batchLimit > 0 {
		most = min(most, t.batchLimit)
	}
	for _, i := range t.remaining {
		o := t.ops[i]
		if t.moved && routes.spans(o) {
			t.out[i].Err = ErrParted
			continue
		}
		id := routes.Find(o)
		b := findBatch(batches, id)
		if b == nil {
			b = &batch{id: id, reads: true}
			batches = append(batches, b)
		}
		size := op.Size(o)
		if t.batchLimit > 0 && !b.full && b.coalesce(o, size) {
			b.index, b.bytes = append(b.index, i), b.bytes+size
			continue
		}
		if b.full || len(b.ops) > 0 && (len(b.ops) == most || b.bytes+size > BatchBytesMax) {
			b.full = true
			rest = append(rest, i)
			continue
		}
		b.index, b.ops, b.bytes = append(b.index, i), append(b.ops, o), b.bytes+size
		b.reads = b.reads && o.ReadOnly()
	}
	return batches, rest
}

func findBatch(batches []*batch, id uint32) *batch {
	for _, b := range batches {
		if b.id == id {
			return b
		}
	}
	return nil
}

func (t *task) send(b *batch) {
	if b.bytes > EntryBytesMax {
		b.err = fmt.Errorf("%w: the request is too large (limit %d bytes)", ErrTooLarge, EntryBytesMax)
		return
	}
	b.replica = t.r.replica(b.id)
	switch {
	case b.replica == nil || !b.replica.Leads() || needsRequestID(b.id, b.reads):
		b.pending = t.r.forward(t.ctx, t.at, b)
	case !b.reads:
		p, err := b.replica.Submit(fsm.Unit(b.ops))
		if b.err = err; err == nil {
			b.pending = p
		}
	}
}

func (b *batch) await(ctx context.Context) ([]op.Result, error) {
	if b.err != nil {
		return nil, b.err
	}
	select {
	case <-b.pending.Done():
		return b.pending.Result()
	case <-ctx.Done():
		return nil, partition.Abandoned(b.pending)
	}
}

// finishBatch stores the outcomes of a batch and appends the operations to retry to rest.
func (t *task) finishBatch(b *batch, results []op.Result, err error, rest []int) []int {
	if err != nil {
		return t.failBatch(b, err, rest)
	}
	t.adjustBatchLimit(results)
	results = b.expand(results)
	for k, i := range b.index {
		res := results[k]
		if res.Status == op.Blocked {
			if end, ok := t.unblock(res.Intent); ok {
				t.out[i].Result = end
				continue
			}
		}
		if res.Status == op.Moved {
			t.moved = true
			if b.replica != nil {
				t.r.learn(extentOf(b.replica))
			}
		}
		if res.Status.Bounce() {
			// The later writes were rejected too, and the later reads run again to keep the order.
			return append(rest, b.index[k:]...)
		}
		t.out[i].Result = res
	}
	return rest
}

// unblock tries to resolve the intent that blocked an operation. It returns op.Conflict and true if
// the transaction is still running and the task must not wait.
func (t *task) unblock(intent *op.Intent) (end op.Result, ok bool) {
	pending, err := t.intents.Resolve(t.ctx, t.r, intent)
	if err != nil {
		t.cause = err
		return end, false
	}
	t.freed = t.freed || !pending
	if pending && !t.wait {
		return op.Result{Status: op.Conflict}, true
	}
	if pending {
		t.cause = fmt.Errorf("%w: a transaction on the same name has not ended", ErrTryAgain)
	}
	return end, false
}

// failBatch handles the error of a whole batch. It appends the operations to rest if they can be
// retried, and fails them otherwise.
func (t *task) failBatch(b *batch, err error, rest []int) []int {
	var end error
	switch {
	case errors.Is(err, ErrTooLarge):
		end = err
	case errors.Is(err, partition.ErrUncertain) && !b.reads:
		end = fmt.Errorf("%w: the write was sent to the log but its end was not seen", ErrUncertain)
	case errors.Is(err, errDiskLow):
		end = fmt.Errorf("%w: the disk of the node that leads the range is nearly full; make room there and repeat, nothing was changed", ErrTryAgain)
	case errors.Is(err, partition.ErrFull):
		end = fmt.Errorf("%w: the partition's queue is full", ErrTryAgain)
	case errors.Is(err, partition.ErrStopped):
		end = fmt.Errorf("%w: the node is stopping", ErrTryAgain)
	case errors.Is(err, mvcc.ErrDamaged):
		end = fmt.Errorf("%w: %w", ErrFault, err)
	default:
		t.cause = err
		return append(rest, b.index...)
	}
	for _, i := range b.index {
		t.out[i].Err = end
	}
	return rest
}

// DoAsync runs operations in the background and discards their outcomes.
func (r *Router) DoAsync(ops []op.Op) {
	r.running.Go(func() { r.Do(r.ctx, ops) })
}
