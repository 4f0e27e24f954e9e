package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
)

// Router sends operations to their partitions. *router.Router implements it.
type Router interface {
	Do(ctx context.Context, ops []op.Op) []op.Outcome
	DoFirstRun(ctx context.Context, ops []op.Op, buf []op.Outcome) []op.Outcome
	Try(ctx context.Context, ops []op.Op) []op.Outcome
	ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome
	Now(ctx context.Context, n int) (op.Timestamp, error)
	Partition(n op.Name) uint32
	State() *placement.State
	Version() *clusterversion.Tracker
}

// Options configure a Coordinator.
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
	Shipper *router.Shipper
	// Abandoned lists abandoned transactions, whose coordinators appear to be gone, for this coordinator
	// to finish. It may be nil.
	Abandoned func(ctx context.Context) ([]gc.Transaction, error)
	// RemoteStatus asks the other nodes about an interactive transaction. State is 0 if no reachable
	// node knows it, and an error means that this could not be determined. It may be nil.
	RemoteStatus func(ctx context.Context, start op.Timestamp) (Status, error)
}

// DefaultOptions returns the options that a server uses by default.
func DefaultOptions() Options {
	return Options{
		Deadline:        2 * time.Second,
		Retry:           3 * time.Second,
		NamesMax:        100_000,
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
	ids       tso.IDCache
	groups    groupQueue
	txns      registry
	overdraft chan struct{} // full while a transaction has the overdraft
	observed  atomic.Uint64 // a recent timestamp that Snapshot got from the oracle

	// latched counts the transactions that have or await a latch. Another one on such a key skips the
	// attempt without a latch, which would fail.
	latched keyCounts
	// firstWrites counts the running direct commits by the key of their first write. Those that find
	// another one there would conflict with it if they committed in parallel.
	firstWrites keyCounts
}

// The IDs of direct commits and of transactions at the leader are allocated in advance. Nothing is
// read or written at such an ID. Both estimate the time from it; see directID and leader.go.
const (
	idsAhead = 256
	idsAge   = 50 * time.Millisecond
)

// TimeoutLimit is the longest timeout of an interactive transaction on any node, regardless of
// Options.TimeoutMax. Other nodes rely on it to decide whether a transaction without a record can
// still commit. It is below the minimum record retention of 10 minutes.
const TimeoutLimit = 5 * time.Minute

// New returns a Coordinator, which the caller must close.
func New(r Router, o Options) *Coordinator {
	o.TimeoutMax = min(o.TimeoutMax, TimeoutLimit)
	c := &Coordinator{router: r, o: o, overdraft: make(chan struct{}, 1)}
	c.ids = tso.IDCache{Allocate: r.Now, BlockSize: idsAhead, MaxAge: idsAge, Go: c.start}
	c.txns = registry{open: map[op.TxnID]*Tx{}, outcomes: map[op.TxnID]outcome{}}
	c.groups.c = c
	c.running = taskgroup.NewStopper(context.Background())
	c.ctx = c.running.Context()
	if o.Abandoned != nil {
		c.running.Go(recovery{c}.run)
	}
	return c
}

// Close rolls back interactive transactions and stops background work. Remaining intents are
// resolved by the operations that meet them.
func (c *Coordinator) Close() {
	for _, x := range c.txns.close() {
		x.end(errStopping)
	}
	c.running.Stop()
}

// resolveTimeout bounds the clean-up after a transaction. Remaining intents are resolved by the
// operations that meet them.
const resolveTimeout = 30 * time.Second

// background runs f in a goroutine with resolveTimeout, unless the Coordinator is closed. It yields
// to f, because the client's next command often touches the names whose intents f resolves.
func (c *Coordinator) background(f func(ctx context.Context)) {
	if c.start(f) {
		yield.Times(1)
	}
}

func (c *Coordinator) start(f func(ctx context.Context)) bool {
	return c.running.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, resolveTimeout)
		defer cancel()
		f(ctx)
	})
}

// do runs one operation on the current state.
func (c *Coordinator) do(ctx context.Context, o op.Op) op.Outcome {
	return c.router.Do(ctx, []op.Op{o})[0]
}

// Doer runs operations on the current state, on a snapshot or in a transaction, and returns one
// outcome for each.
type Doer interface {
	Do(ctx context.Context, ops []op.Op) []op.Outcome
}

// Atomic runs operations as one transaction. It uses one log entry if all names are in one
// partition, else a direct commit. It falls back to a snapshot transaction for range operations,
// and when the writes or results are too large for a log entry.
//
// If a watched name has changed or an op.Precondition has failed, done is false and nothing was changed.
// The result of that precondition is then at its index, and the other results are meaningless.
func (c *Coordinator) Atomic(ctx context.Context, ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error) {
	keys := targetKeys(ops, watches)
	simple := len(ops) > 0 && c.withinLimits(ops) && !slices.ContainsFunc(ops, standalone)
	if simple && c.o.SingleEntry && c.onePartition(keys) {
		results, done, err = c.single(ctx, ops, watches)
		if !errors.Is(err, router.ErrParted) && !errors.Is(err, errTooLarge) {
			return results, done, err
		}
	}
	if simple && c.o.Direct && firstWrite(ops) >= 0 && !errors.Is(err, errTooLarge) {
		results, done, err = c.direct(ctx, ops, watches, keys)
		if !errors.Is(err, errTooLarge) {
			return results, done, err
		}
	}
	end, err := c.Run(ctx, &Job{Watches: watches, Run: func(tx Doer) error {
		results = results[:0]
		for i, out := range tx.Do(ctx, ops) {
			if out.Err != nil {
				return out.Err
			}
			results = append(results, out.Result)
			if !out.Done && op.Is(ops[i], op.Precondition) {
				return errPreconditionFailed
			}
		}
		return nil
	}})
	if errors.Is(err, errPreconditionFailed) {
		err = nil
	}
	return results, end.Done, err
}

// errPreconditionFailed aborts the snapshot transaction of Atomic.
var errPreconditionFailed = errors.New("coord: a precondition has failed")

// withinLimits reports whether operations are too few and too small to exceed the limits of a
// transaction. Only a snapshot transaction enforces the limits, so others must not commit more just
// because it is spread over many partitions. What fits into one log entry is always allowed.
func (c *Coordinator) withinLimits(ops []op.Op) bool {
	bytes := totalWeight(ops, op.Size)
	return len(ops) <= c.o.NamesMax && bytes <= max(c.o.WorkingBytesMax, router.EntryBytesMax)
}

func (c *Coordinator) single(ctx context.Context, ops []op.Op, watches []op.ReadVersion) ([]op.Result, bool, error) {
	out := c.do(ctx, &op.Multi{Ops: ops, Watches: watches})
	switch {
	case out.Err == nil && out.Status == op.TooLarge:
		return nil, false, fmt.Errorf("%w: the transaction is too large: its writes exceed one log entry", errTooLarge)
	case out.Err == nil && out.Status != op.OK:
		return nil, false, fmt.Errorf("coord: a single-entry transaction ended with status %d", out.Status)
	}
	return out.Sub, out.Done && out.Err == nil, out.Err
}

func standalone(o op.Op) bool { return op.Is(o, op.Standalone) }

// targetKeys returns the key of each operation, and then that of each watch.
func targetKeys(ops []op.Op, watches []op.ReadVersion) [][]byte {
	keys := make([][]byte, 0, len(ops)+len(watches))
	for _, o := range ops {
		keys = append(keys, o.Target().Key)
	}
	for _, w := range watches {
		keys = append(keys, w.Name.Key)
	}
	return keys
}

// onePartition reports whether all keys are in one partition. There must be at least one.
func (c *Coordinator) onePartition(keys [][]byte) bool {
	id := c.router.Partition(op.Key(keys[0]))
	return !slices.ContainsFunc(keys[1:], func(key []byte) bool { return c.router.Partition(op.Key(key)) != id })
}

// Snapshot returns a Doer that reads at one timestamp, and that timestamp. Zero means now or
// slightly later. A read is allowed only at a timestamp that the oracle has reached, because
// nothing is written at or below it afterwards. The oracle is not asked if this node has already
// seen such a timestamp.
func (c *Coordinator) Snapshot(ctx context.Context, at op.Timestamp) (Doer, op.Timestamp, error) {
	if at > 0 && uint64(at) <= c.observed.Load() {
		return &snapshot{router: c.router, at: at}, at, nil
	}
	now, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, 0, err
	}
	c.observed.Store(uint64(now))
	if at == 0 {
		return &snapshot{router: c.router, at: now, movable: true}, now, nil
	}
	if at > now {
		return nil, 0, fmt.Errorf("%w: timestamp %d is in the future", router.ErrFuture, at)
	}
	return &snapshot{router: c.router, at: at}, at, nil
}

type snapshot struct {
	router Router
	at     op.Timestamp
	// movable is set for a snapshot of the current state until its first read has returned. It moves
	// to a later timestamp if a NOREV value was replaced in the meantime.
	movable bool
}

// Do reads at the snapshot's timestamp.
func (s *snapshot) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	for {
		out := s.router.ReadAt(ctx, s.at, ops, true)
		if !s.movable {
			return out
		}
		if !superseded(ops, out) {
			s.movable = false
			return out
		}
		now, err := s.router.Now(ctx, 1)
		if err != nil {
			return out
		}
		s.at = now
	}
}

func superseded(ops []op.Op, out []op.Outcome) bool {
	for i, o := range ops {
		if out[i].Err == nil && op.Superseded(o, &out[i].Result) {
			return true
		}
	}
	return false
}
