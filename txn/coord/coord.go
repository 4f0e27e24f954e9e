package coord

import (
	"context"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/txn/commit"
	"kahuna/txn/contention"
)

// Router sends operations to their partitions. *router.Router implements it.
type Router interface {
	commit.Router
	DoFirstRun(ctx context.Context, ops []op.Op, buf []op.Outcome) []op.Outcome
	Facts() *guard.Facts
	Timeout() time.Duration
	Pace() *pace.Meter
	WritersWait() bool
	Turns() router.Turns
}

// Options configure a Coordinator. It adds the estimates of package pace to Deadline, Retry and Timeout.
type Options struct {
	Deadline time.Duration // time allowed from the start to the commit point
	Retry    time.Duration // how long conflicts are retried
	NamesMax int           // most names written
	BytesMax int           // most bytes of a transaction that runs at the leader
	// WorkingBytesMax bounds the memory for a transaction's reads and pending writes.
	WorkingBytesMax int
	OpenMax         int           // most open interactive transactions
	Timeout         time.Duration // default for interactive transactions
	TimeoutMax      time.Duration // capped at TimeoutLimit
	RecordsKept     time.Duration // retention of interactive transactions' records
	SingleEntry     bool          // commit on one partition with one log entry
	Direct          bool          // use direct and parallel commits where possible
	// Shipper runs transactions at the leaders of their partitions. If it is nil, all run on snapshots.
	Shipper *ship.Shipper
	// Abandoned lists abandoned transactions, whose coordinators appear to be gone, for this coordinator
	// to finish. It may be nil.
	Abandoned func(ctx context.Context) ([]gc.Transaction, error)
	// RemoteStatus asks the other nodes about an interactive transaction. State is 0 if no reachable
	// node knows it, and an error means that this could not be determined. It may be nil.
	RemoteStatus func(ctx context.Context, start op.Timestamp) (Status, error)
	// Sample receives the keys of writing transactions and pipelines, each chosen at random from oneIn. It must
	// not block, and must not modify or retain the keys. It may be nil.
	Sample func(keys [][]byte, oneIn int)
	// InvertHint is for tests, and is otherwise nil. Each time that it returns true, the Coordinator acts on the
	// opposite of a hint, such as whether a key is contended. Only speed may depend on that.
	InvertHint func() bool
}

// DefaultOptions returns the options that a server uses by default.
func DefaultOptions() Options {
	return Options{
		Deadline:        defaultDeadline,
		Retry:           3 * time.Second,
		NamesMax:        op.TxnNamesMax,
		BytesMax:        router.EntryBytesMax,
		SingleEntry:     true,
		Direct:          true,
		WorkingBytesMax: 64 << 20,
		OpenMax:         1024,
		Timeout:         5 * time.Second,
		TimeoutMax:      5 * time.Minute,
		RecordsKept:     gc.DefaultRecordRetention,
	}
}

// Coordinator runs transactions. It is safe for concurrent use.
type Coordinator struct {
	router    Router
	o         Options
	ctx       context.Context // ends when the Coordinator is closed
	running   *taskgroup.Stopper
	driver    *commit.Driver
	ids       tso.IDCache
	sharing   sharing
	pipelines contention.Queue[*queuedPipeline]
	outage    outage
	stats     counters
	txns      registry
	overdraft chan struct{} // full while a transaction has the overdraft
	observed  atomic.Uint64 // a recent timestamp that Snapshot got from the oracle

	// latched counts the transactions that have or await a latch. Another one on such a key skips the
	// attempt without a latch, which would fail.
	latched keyCounts
	// exclusive counts the running commits by the keys of their known writes, and by those that they protect
	// with read intents. A commit that finds another one there avoids the conflict that both intents would cause.
	exclusive keyCounts
	// contended has the keys on which transactions across partitions have recently conflicted.
	contended contention.Keys
}

// The IDs of direct commits and of transactions at the leader are allocated in advance. Nothing is
// read or written at such an ID. Both estimate the time from it; see directTxn and leader.go.
const (
	idsAhead = 256
	idsAge   = 50 * time.Millisecond
)

// TimeoutLimit is the longest timeout of an interactive transaction on any node, regardless of
// Options.TimeoutMax. Other nodes rely on it to decide whether a transaction without a record can
// still commit.
const TimeoutLimit = 5 * time.Minute

const defaultDeadline = 2 * time.Second

// The record of an aborted transaction must outlast its last chance to commit.
const _ = uint64(gc.MinRecordRetention - TimeoutLimit - defaultDeadline)

// New returns a Coordinator, which the caller must close.
func New(r Router, o Options) *Coordinator {
	o.TimeoutMax = min(o.TimeoutMax, TimeoutLimit)
	c := &Coordinator{router: r, o: o, overdraft: make(chan struct{}, 1)}
	c.ids = tso.IDCache{Allocate: r.Now, BlockSize: idsAhead, MaxAge: idsAge, Go: c.background}
	c.txns = registry{open: map[op.TxnID]*Tx{}, outcomes: map[op.TxnID]outcome{}}
	c.running = taskgroup.NewStopper(context.Background())
	c.ctx = c.running.Context()
	c.driver = commit.NewDriver(r, c.running)
	s := &c.sharing
	s.c = c
	s.ctx, s.abort = context.WithCancel(c.ctx)
	s.outgoing.Run, s.outgoing.Go, s.outgoing.WeightMax = s.send, c.running.Go, op.PipelineOpsMax
	s.incoming.Run, s.incoming.Go, s.incoming.WeightMax = s.commit, c.running.Go, op.PipelineOpsMax
	c.pipelines.Run, c.pipelines.Go, c.pipelines.WeightMax = c.runQueued, c.running.Go, op.PipelineOpsMax
	c.outage.pace = r.Pace()
	c.outage.begin = func() {
		c.pipelines.Evict()
		s.outgoing.Evict()
		s.incoming.Evict()
	}
	if o.Abandoned != nil {
		c.every(abandonedInterval, c.finishAbandoned)
	}
	return c
}

// Close rolls back interactive transactions and stops background work. Remaining intents are
// resolved by the operations that meet them.
func (c *Coordinator) Close() {
	for _, x := range c.txns.close() {
		x.abort(errStopping)
	}
	c.running.Stop()
}

// abandonedInterval is the time between searches for abandoned transactions.
const abandonedInterval = 5 * time.Second

// finishAbandoned finishes the transactions whose coordinators have died.
func (c *Coordinator) finishAbandoned(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, backgroundTimeout)
	defer cancel()
	abandoned, err := c.o.Abandoned(ctx)
	if err == nil { // Otherwise the oracle is unavailable, or the store has failed and reports that itself.
		c.driver.FinishAbandoned(abandoned)
	}
}

// backgroundTimeout bounds the requests that do not end with a client's context.
const backgroundTimeout = 30 * time.Second

// background runs f in a goroutine with backgroundTimeout, unless the Coordinator is closed.
func (c *Coordinator) background(f func(ctx context.Context)) bool {
	return c.running.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, backgroundTimeout)
		defer cancel()
		f(ctx)
	})
}

// every calls f after each interval, until the caller stops that or closes the Coordinator. Either ends the
// context of f.
func (c *Coordinator) every(interval time.Duration, f func(ctx context.Context)) (stop func()) {
	ctx, stop := context.WithCancel(c.ctx)
	c.running.Go(func() {
		for clock.Pause(ctx, interval) {
			f(ctx)
		}
	})
	return stop
}

// hint returns an observation on which only the choice of a commit path depends. See Options.InvertHint.
func (c *Coordinator) hint(observed bool) bool {
	return observed != (c.o.InvertHint != nil && c.o.InvertHint())
}

// paced returns a timeout plus the time that this cluster needs for a commit.
func (c *Coordinator) paced(timeout time.Duration) time.Duration {
	return timeout + c.router.Pace().Commit()
}

// commitTime returns the time until a commit's deadline, for which its intents block their keys if this node fails.
func (c *Coordinator) commitTime() time.Duration {
	return c.o.Deadline + c.router.Pace().MajorityCommit()
}

// retryTime returns how long conflicts are retried.
func (c *Coordinator) retryTime() time.Duration { return c.o.Retry + c.router.Pace().Contention() }

// do runs one operation on the current state.
func (c *Coordinator) do(ctx context.Context, o op.Op) op.Outcome {
	return c.router.Do(ctx, []op.Op{o})[0]
}

// Doer runs operations on the current state, on a snapshot or in a transaction, and returns one
// outcome for each.
type Doer interface {
	Do(ctx context.Context, ops []op.Op) []op.Outcome
}
