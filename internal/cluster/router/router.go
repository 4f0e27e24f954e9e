package router

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 5 * time.Second

// DefaultConfig returns the defaults of the fields that are settings.
func DefaultConfig() Config {
	return Config{Timeout: DefaultTimeout, MaxStaleness: 5 * time.Second, WriterWait: time.Second}
}

// Config holds the settings of a Router.
type Config struct {
	// Timeout limits each request, including its retries.
	Timeout time.Duration
	// MaxStaleness limits the age of the state that a replica read returns.
	MaxStaleness time.Duration
	// WriterWait is how long a write waits for pessimistic locks before it takes them away.
	WriterWait time.Duration
	// HeartbeatTimeout is that of raftgroup.Timing, and has the same default.
	HeartbeatTimeout time.Duration
}

// Deps is what a Router needs from the rest of the node.
type Deps struct {
	Table      *Table
	Endpoint   *rpc.Endpoint
	Timestamps partition.TimestampSource
	// MergedInto returns the local replica that has recently subsumed a partition, or nil.
	MergedInto func(id uint32) *partition.Replica
	// CheckDisk returns an error while the disk is too full for an operation.
	CheckDisk func(op.Op) error
	// OwnSync is pace.Meter.OwnSync.
	OwnSync func() time.Duration
	// ShortestSync, unless it is nil, returns the duration of this node's shortest recent sync.
	ShortestSync func() time.Duration
}

// Router sends operations to the leaders of their partitions and retries them as needed.
type Router struct {
	*Table

	ctx        context.Context // Ends when the node stops.
	endpoint   *rpc.Endpoint
	timestamps partition.TimestampSource
	mergedInto func(id uint32) *partition.Replica
	checkDisk  func(op.Op) error
	syncTime   func() time.Duration // Deps.ShortestSync
	timeout    time.Duration
	writerWait time.Duration
	pace       pace.Meter
	running    taskgroup.Group
	queues     sync.Map // The *forwardQueue of each queueKey.
	senders    *workerpool.Pool[*windowSlot]
	rounds     sync.Map // The *forwardRounds of each roundsKey.
	schedulers *workerpool.Pool[func()]
	senderID   atomic.Uint64
	since      atomic.Uint64 // See Since.
	preempted  atomic.Uint64 // The last transaction whose locks a writer has taken away.
	facts      guard.Facts
	timers     timerPool
	reads      ReplicaReader
	closer     *closer
	leaders    *LeaderMonitor
	oversized  atomic.Pointer[OversizedFunc]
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
		syncTime:   deps.ShortestSync,
		timeout:    cfg.Timeout,
		writerWait: cfg.WriterWait,
		pace:       pace.Meter{OwnSync: deps.OwnSync},
	}
	r.reads = ReplicaReader{r: r, maxStaleness: cfg.MaxStaleness}
	r.closer = newCloser(r)
	r.leaders = newLeaderMonitor(r, cfg.HeartbeatTimeout)
	r.senders = workerpool.New(ctx, (*windowSlot).run)
	r.schedulers = workerpool.NewFuncs(ctx)
	server{r}.register()
	server{r}.registerForUser()
	return r
}

// Timeout returns the time limit of a request.
func (r *Router) Timeout() time.Duration { return r.timeout }

// Pace returns this node's estimates of the time for writes.
func (r *Router) Pace() *pace.Meter { return &r.pace }

// CheckDisk returns an error while an operation needs this node's disk, and that is too full for it.
func (r *Router) CheckDisk(o op.Op) error { return r.checkDisk(o) }

// Facts returns what the results of this node's writes have proved about locks and leases.
func (r *Router) Facts() *guard.Facts { return &r.facts }

// ReplicaReader returns the reader that serves READONLY connections from local replicas.
func (r *Router) ReplicaReader() *ReplicaReader { return &r.reads }

// Limits of one request batch. A single operation may be larger, up to EntryBytesMax.
const (
	BatchOpsMax   = 512
	BatchBytesMax = 1 << 20
)

// EntryBytesMax is the size of the largest operation. Its writes must fit into one batch of the
// store.
const EntryBytesMax = 4<<20 + 64<<10

// Do runs operations and returns one outcome for each. Operations on one partition run in order and
// share a batch where they fit. Operations on different partitions are not ordered. A range
// operation covers all partitions of its range, and runs after the operations before it and before
// those after it.
func (r *Router) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	return r.run(ctx, mvcc.Latest, ops, waitForIntents)
}

// DoFirstRun runs operations in order for as long as they are in one partition, and returns their
// outcomes, at least one. The others have not run. A split, a failure or large results can end the
// run early, and so do reads that follow only renewals. A range operation is a run of its own. The
// outcomes are stored in buf if they fit.
func (r *Router) DoFirstRun(ctx context.Context, ops []op.Op, buf []op.Outcome) []op.Outcome {
	routes := r.routes.Load()
	n, id := 1, routes.Find(ops[0])
	for n < len(ops) && !op.Is(ops[0], op.FanOut) && !op.Is(ops[n], op.FanOut) && routes.Find(ops[n]) == id {
		n++
	}
	n = len(op.WithoutTrailingReads(ops[:n]))
	if len(buf) < n {
		buf = make([]op.Outcome, n)
	}
	clear(buf)
	q := request{r: r, at: mvcc.Latest, how: inOrder, ops: ops[:n], out: buf[:n]}
	out := q.run(ctx)
	for i := range out {
		if out[i].Err == ErrDeferred {
			return out[:i]
		}
	}
	return out
}

// Try is like Do, but an operation that finds the intent of a running transaction returns
// op.Conflict instead of waiting. So does a read that finds the intents of two transactions in turn on one name.
// Result.Intent is the last intent that an operation has met, even if it was resolved.
func (r *Router) Try(ctx context.Context, ops []op.Op) []op.Outcome {
	return r.run(ctx, mvcc.Latest, ops, failOnIntents)
}

// ReadAt runs read-only operations at a timestamp that the TSO has allocated. If a transaction
// might commit at or below it, the read waits, or returns op.Conflict if wait is false.
func (r *Router) ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome {
	if wait {
		return r.run(ctx, at, ops, waitForIntents)
	}
	return r.run(ctx, at, ops, failOnIntents)
}

// Now allocates n consecutive timestamps and returns the first. It retries until the timeout.
func (r *Router) Now(ctx context.Context, n int) (first op.Timestamp, err error) {
	err = r.askOracle(ctx, func(ctx context.Context) (err error) {
		first, err = r.timestamps.Next(ctx, n)
		return err
	})
	return first, err
}

// NextForEntry is Now for a log entry; see partition.TimestampSource.
func (r *Router) NextForEntry(ctx context.Context, n int, notice *guard.Notice) (first op.Timestamp, answers guard.Answers, err error) {
	err = r.askOracle(ctx, func(ctx context.Context) (err error) {
		first, answers, err = r.timestamps.NextForEntry(ctx, n, notice)
		return err
	})
	return first, answers, err
}

// askOracle repeats a request for timestamps until it succeeds or the timeout has passed.
func (r *Router) askOracle(ctx context.Context, ask func(context.Context) error) error {
	began := time.Now()
	ctx, cancel := context.WithDeadline(ctx, began.Add(r.timeout))
	defer cancel()
	err := ask(ctx)
	var backoff Backoff
	for err != nil {
		if !backoff.Pause(ctx, r.Table, fsm.Meta) {
			if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
				err = errors.New(noLeader)
			}
			return fmt.Errorf("%w: no timestamp from the timestamp oracle within %v: %s", ErrClusterDown, Waited(began), Cause(err))
		}
		err = ask(ctx)
	}
	return nil
}

// Next is Now. It makes the Router a timestamp source that waits out a change of the TSO leader.
func (r *Router) Next(ctx context.Context, n int) (op.Timestamp, error) { return r.Now(ctx, n) }

// DoAsync runs operations in the background and discards their outcomes.
func (r *Router) DoAsync(ops []op.Op) {
	r.running.Go(func() { r.Do(r.ctx, ops) })
}

// Close waits for the requests in flight. The context of New must have ended.
func (r *Router) Close() {
	r.running.Wait()
	r.schedulers.Wait()
	r.senders.Wait()
}
