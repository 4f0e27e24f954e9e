package partition

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// TimestampSource allocates timestamps in the cluster's global order.
type TimestampSource interface {
	// Next allocates n consecutive timestamps and returns the first. They are larger than every
	// timestamp allocated anywhere before the call.
	Next(ctx context.Context, n int) (op.Timestamp, error)
	// NextForEntry is Next for a log entry. The oracle serves the notice in the same step.
	NextForEntry(ctx context.Context, n int, notice *guard.Notice) (op.Timestamp, guard.Answers, error)
}

// Config configures a replica.
type Config struct {
	ID     uint32
	Groups Groups
	Store  *storage.Store
	Clock  clock.Clock
	// Timestamps is nil for the meta group, whose operations have no timestamps.
	Timestamps TimestampSource
	// Rounds drafts the entries of the node's partitions. If it is nil, the replica has rounds of its own.
	Rounds *Rounds
	// Version is the cluster version as this node knows it. Nil means version 1.
	Version *clusterversion.Tracker
	// Pace lengthens the timeouts that wait for writes. It may be nil.
	Pace *pace.Meter
	// WritersWait reports whether pessimistic locks hold up other writers. It may be nil.
	WritersWait func() bool
	// Node is this node's id in the Raft group.
	Node      string
	Bootstrap []raftgroup.Peer
	// InitialIndex is the log index of the state with which a bootstrapped split child starts.
	InitialIndex uint64
	// Dir holds the group's snapshot metadata and the snapshots that are being received.
	Dir     string
	Limits  Limits
	Metrics *Metrics // may be nil
	Logger  zerolog.Logger
	// Host and Observer default to Nop.
	Host     Host
	Observer Observer
}

// DefaultWaitersMax is the default of locktable.WaiterQuota.Max.
const DefaultWaitersMax = 65536

// DefaultLimits returns the limits of a server with the default settings. A single operation may be
// larger than EntryBytes, up to router.EntryBytesMax.
func DefaultLimits() Limits {
	queue := proposal.Limits{QueueOps: 16384, QueueBytes: 64 << 20, EntryOps: 1024, EntryBytes: 1 << 20}
	return Limits{Limits: queue, LockWaiters: 16384}
}

// Limits bound a replica's queues and reads.
type Limits struct {
	proposal.Limits
	LockWaiters int // waiters per lock; 0 means no limit

	// All replicas of the node share the following. Each may be nil.
	Waiters  *locktable.WaiterQuota
	Caches   *fsm.Caches
	Reads    *ReadSlots
	Prefetch PrefetchSlots
	Gate     *cpugate.Gate

	// GateWait is how long a read waits at Gate before it gets op.Again; 0 means no limit.
	GateWait time.Duration
}

// Metrics accumulates what leaders measure. The replicas of a node share one, so that the values
// do not fall when a replica is removed.
type Metrics struct {
	Commit  histogram.Durations // from proposing a log entry until it is applied
	Sending SendingMeter
	// GuardsPassed and GuardsRefused count the writes with guards.
	GuardsPassed, GuardsRefused atomic.Uint64
	locktable.Metrics
}

// Replica is one partition's replica on this node.
type Replica struct {
	core
	proposer    proposer
	reader      reader
	locks       *locktable.Table
	pessimistic *keyqueue.PessimisticLocks
	closed      atomic.Pointer[closed] // nil until the leader has closed a timestamp for this replica
	// configuring serialises membership changes with Freeze.
	configuring contextMutex
	// leading cancels the goroutine that lead started and waits for it. It may be nil. Only the
	// Raft group's goroutine uses it.
	leading func()
	cancel  context.CancelCauseFunc
}

// Open opens a replica that exists in the store.
func Open(cfg Config) (*Replica, error) {
	if cfg.Version == nil {
		cfg.Version = clusterversion.New(op.V1)
	}
	cfg.Metrics = cmp.Or(cfg.Metrics, new(Metrics))
	machine, err := fsm.Open(cfg.Store, cfg.ID)
	if err != nil {
		return nil, err
	}
	machine.UseCaches(cfg.Limits.Caches)
	cfg.Host, cfg.Observer = cmp.Or[Host](cfg.Host, Nop{}), cmp.Or[Observer](cfg.Observer, Nop{})
	r := &Replica{cfg: cfg, machine: machine, configuring: make(contextMutex, 1)}
	r.ctx, r.cancel = context.WithCancelCause(context.Background())
	queue := proposal.NewQueue(cfg.Limits.Limits, r.proposer.offer)
	confirm := func(ctx context.Context) error { return r.confirmLeadership(ctx, Confirmer{}) }
	r.locks = locktable.New(locktable.Deps{
		Ctx: r.ctx, Running: &r.running, Clock: cfg.Clock, Store: cfg.Store, Machine: machine, Queue: queue,
		Metrics: &cfg.Metrics.Metrics, WaitersPerLock: cfg.Limits.LockWaiters, Quota: cfg.Limits.Waiters, Pace: cfg.Pace,
		Submit: r.proposer.submit, ConfirmLeadership: confirm, AdvanceLeaseClock: func() { r.ProposeEmpty() },
		LastProposed: func() time.Duration { return time.Duration(r.proposer.lastProposed.Load()) },
		LeaseDue:     cfg.Observer.LeaseDue, Fatal: r.fatal,
	})
	r.pessimistic = keyqueue.NewPessimisticLocks(r.ctx, cfg.Clock)
	latches := keyqueue.NewLatches(keyqueue.Deps{
		Ctx: r.ctx, Machine: machine, Queue: queue, Leads: r.Leads, Pace: cfg.Pace,
		Locks: r.pessimistic, WritersWait: func() bool { return cfg.WritersWait != nil && cfg.WritersWait() },
	})
	r.proposer.init(&r.core, queue, latches, r.locks.Annotate)
	r.reader = reader{core: &r.core, queue: queue, annotate: r.locks.Annotate, fetcher: newTimestampFetcher(r.ctx, cfg.Timestamps)}
	machine.Observe(r.observe)
	machine.OnRange = r.rangeChanged
	machine.OnFlush = cfg.Observer.Flushed
	machine.OnChecksum = func(snap *fsm.ChecksumSnapshot) { cfg.Observer.ChecksumRequested(cfg.ID, snap) }
	if cfg.ID == fsm.Meta {
		machine.OnMeta = cfg.Observer.MetaChanged
	}
	sm := &stateMachine{Machine: machine, inDoubt: &r.proposer.inDoubt, cfg: &r.cfg, committed: r.proposer.committed, stats: &r.stats}
	group := raftgroup.GroupConfig{
		ID:             cfg.ID,
		Machine:        sm,
		Bootstrap:      cfg.Bootstrap,
		InitialIndex:   cfg.InitialIndex,
		Dir:            cfg.Dir,
		Initialized:    machine.Initialized,
		Ingest:         sm.ingest,
		Admit:          sm.admit,
		OnSnapshotSent: func(to string) { cfg.Observer.SnapshotSent(cfg.ID, to) },
		OnLeader:       r.lead,
		OnFollower:     r.follow,
		OnAppend:       r.prefetch,
		OnStored:       r.proposer.appending.stored,
	}
	r.group, err = cfg.Groups.Open(group)
	if err != nil {
		r.cancel(ErrStopped)
		return nil, fmt.Errorf("partition %d: %w", cfg.ID, err)
	}
	r.proposer.appending.resume() // The group may have led before r.group was set, which a draft needs.
	r.running.Go(r.proposer.propose)
	r.running.Go(r.proposer.complete)
	r.running.Go(r.locks.Run)
	return r, nil
}

// observe receives the changes that the state machine has applied.
func (r *Replica) observe(changes []mvcc.Change) {
	r.locks.Observe(changes)
	if r.Leads() {
		r.cfg.Observer.KeysChanged(changes)
	} else if own := r.proposedHere(changes); len(own) > 0 {
		r.cfg.Observer.KeysChanged(own)
	}
}

// proposedHere returns the changes from this replica's last term as leader. It may apply them after
// it has stepped down, and no other replica reports them.
func (r *Replica) proposedHere(changes []mvcc.Change) []mvcc.Change {
	last := r.served.Load()
	if last == nil {
		return nil
	}
	n := 0
	for n < len(changes) && changes[n].Origin.Term == last.term {
		n++
	}
	return changes[:n]
}

// MayReportBefore reports whether the replica may still report changes of an origin that precedes o. That
// is so until it has applied an entry of a term after the last one in which it led.
func (r *Replica) MayReportBefore(o *op.Origin) bool {
	last, s := r.served.Load(), r.machine.NotifiedState()
	if r.cfg.ID == fsm.Meta || last == nil { // The meta group has no keys.
		return false
	}
	return s.Term <= last.term && op.NewOrigin(s.From, s.To, s.Epoch, last.term).Precedes(o)
}

func (r *Replica) rangeChanged(c fsm.RangeChange) {
	r.locks.RangeChanged(&c)
	r.pessimistic.Reset()
	r.cfg.Observer.RangeChanged(r.cfg.ID, c)
}

// Close stops the replica and waits for its goroutines. Queued requests fail with ErrStopped.
func (r *Replica) Close() error { return r.close(ErrStopped) }

// CloseRemoved is Close on a node that keeps running. Queued requests fail with ErrNotLeader, so
// that the router sends them to the partition's leader.
func (r *Replica) CloseRemoved() error { return r.close(ErrNotLeader) }

func (r *Replica) close(reason error) error {
	r.term.Store(0)
	fail(r.proposer.queue.Stop(reason), reason)
	r.cancel(reason)
	r.locks.Follow(reason)
	err := r.group.Close()
	r.running.Wait()
	r.reader.fetcher.workers.Wait()
	if r.cfg.Rounds == nil {
		r.proposer.rounds.Close()
	}
	return err
}

// lead is called by the group when this replica has become leader and has applied all earlier
// entries. Preparing to serve needs the timestamp oracle, which may be unavailable for the whole
// term, so it runs in its own goroutine.
func (r *Replica) lead(term uint64) {
	if r.cfg.Timestamps == nil {
		r.serve(term)
		return
	}
	ctx, cancel := context.WithCancel(r.ctx)
	done := make(chan struct{})
	r.leading = func() { cancel(); <-done }
	r.running.Go(func() {
		defer close(done)
		if r.prepare(ctx) {
			r.serve(term)
			r.proposer.upgradeWhenFinalized(ctx)
		}
	})
}

// prepare raises the max read timestamp to a fresh timestamp and loads the leases. It returns
// false if ctx ends first or the leases cannot be loaded.
func (r *Replica) prepare(ctx context.Context) bool {
	first, err := r.cfg.Timestamps.Next(ctx, 1)
	for err != nil {
		if !clock.Pause(ctx, timestampRetry) {
			return false
		}
		first, err = r.cfg.Timestamps.Next(ctx, 1)
	}
	if r.maxRead.raise(ctx, first) != nil {
		return false
	}
	if err := r.locks.LoadTimers(); err != nil {
		r.fatal(err)
		return false
	}
	return ctx.Err() == nil
}

// timestampRetry is the delay before a new leader requests a timestamp again.
const timestampRetry = 50 * time.Millisecond

func (r *Replica) serve(term uint64) {
	r.cfg.Observer.LeadershipGained(r.cfg.ID, term)
	r.pessimistic.Reset()
	r.locks.Lead()
	r.served.Store(&servedTerm{term, r.cfg.Clock.Mono()})
	r.term.Store(term)
	r.cfg.Logger.Info().Uint32("partition", r.cfg.ID).Uint64("term", term).Msg("became partition leader")
	r.cfg.Observer.Serving(r.cfg.ID)
}

// follow is called by the group, on the same goroutine as lead, when the leadership has ended.
func (r *Replica) follow() {
	if r.leading != nil {
		r.leading()
		r.leading = nil
	}
	r.term.Store(0)
	r.pessimistic.Reset()
	r.locks.Follow(ErrNotLeader)
	r.cfg.Observer.LeadershipLost(r.cfg.ID)
}

// Submit queues a request batch and returns a Pending for its results. On an error, nothing was
// changed. The replica takes ownership of the operations.
//
// A LockAcquire does not overtake waiters: if the lock has any, it succeeds only for a current
// holder.
func (r *Replica) Submit(u fsm.RequestBatch) (*proposal.Pending, error) {
	p := proposal.New(u)
	return p, r.locks.Submit(p)
}

// SubmitForwarded is Submit for request batches that another node has forwarded under a request id.
// The replica takes ownership of the batches and of their encoding.
func (r *Replica) SubmitForwarded(batches []fsm.RequestBatch, encoded []byte, requestID fsm.RequestID) (*proposal.Pending, error) {
	p := proposal.Forwarded(batches, encoded, requestID)
	return p, r.locks.Submit(p)
}

// Write submits a request batch and waits for it as Pending.Await does.
func (r *Replica) Write(ctx context.Context, u fsm.RequestBatch) ([]op.Result, error) {
	p, err := r.Submit(u)
	if err != nil {
		return nil, err
	}
	return p.Await(ctx)
}

// ID returns the partition's id.
func (r *Replica) ID() uint32 { return r.cfg.ID }

// Machine returns the replica's state machine.
func (r *Replica) Machine() *fsm.Machine { return r.machine }

// Locks returns the replica's leases and lock waiters.
func (r *Replica) Locks() *locktable.Table { return r.locks }

// Latches returns the replica's key queues.
func (r *Replica) Latches() *keyqueue.Latches { return r.proposer.latches }

// Group returns the replica's Raft group.
func (r *Replica) Group() Group { return r.group }

// LeaderEpoch identifies one leadership of a partition during which its range does not change.
type LeaderEpoch struct {
	Partition   uint32
	Term, Epoch uint64
}

// LeaderEpoch returns the current leader epoch, and whether the partition covers the whole key
// space.
func (r *Replica) LeaderEpoch() (t LeaderEpoch, whole bool) {
	s := r.machine.State()
	return LeaderEpoch{r.cfg.ID, r.term.Load(), s.Epoch}, s.Whole()
}

// Leads reports whether this replica believes that it is the leader and ready to serve. It is a
// hint for routing and status output, and never enough to serve a read.
func (r *Replica) Leads() bool { return r.term.Load() != 0 }

// QueuedOps returns the number of operations that wait for a log entry.
func (r *Replica) QueuedOps() int { return r.proposer.queue.Waiting() }

// ChangePages returns how many pages of changes the replica has read.
func (r *Replica) ChangePages() uint64 { return r.stats.changePages.Load() }

// Stats returns the number of operations written and read, and of log entries proposed.
func (r *Replica) Stats() (written, read, entries uint64) {
	return r.stats.ops.Load(), r.stats.reads.Load(), r.stats.entries.Load()
}

// PessimisticLocks returns the number of names and ranges that pessimistic transactions have locked at this replica.
func (r *Replica) PessimisticLocks() int { return r.pessimistic.Held() }

// WriterHasTurn reports whether a writer of a name waits for a pessimistic lock, or is about to write after such a wait.
func (r *Replica) WriterHasTurn(n op.Name) bool { return r.pessimistic.Reserved(n) }

// Measure updates and returns the partition's load. Call it about once a second from one goroutine,
// with the monotonic time. If the load has been at least busy operations per second for the
// duration lasting, Measure also looks for a split point.
func (r *Replica) Measure(now time.Duration, busy uint64, lasting time.Duration) Load {
	state := r.machine.State()
	m := &r.load
	if term := r.term.Load(); term == 0 || term != m.term || state.Epoch != m.epoch {
		m.restart(term, state.Epoch, now, r.stats.work())
		return Load{}
	}
	m.advance(now, r.stats.work())
	m.keep(&state)
	l := m.averages()
	if l.OpsPerSec >= float64(busy) {
		l.FirstSlot, l.LastSlot = middleSlots(m.kept)
	}
	if m.sustained(l.OpsPerSec >= float64(busy), lasting) {
		l.HalfLoad = halfPoint(m.kept)
	}
	return l
}
