package partition

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Stamper gives out timestamps of the cluster's global order.
type Stamper interface {
	// Next takes n timestamps in a row, all larger than any that was given out anywhere before the call, and returns the first.
	Next(ctx context.Context, n int) (op.Timestamp, error)
}

// Config is what a replica is made of.
type Config struct {
	ID     uint32
	Groups Groups
	Store  *storage.Store
	Clock  clock.Clock
	// Stamper is nil for the meta group, whose operations have no timestamps.
	Stamper Stamper
	// Node is this node's id in the Raft group.
	Node      string
	Bootstrap []raftgroup.Peer
	// BornAt is the log index of the state with which a bootstrapped split child starts.
	BornAt uint64
	// Dir holds the group's snapshot metadata and the snapshots that are being received.
	Dir    string
	Limits Limits
	// Waiters limits the lock waiters of the whole node. Nil means no limit.
	Waiters *Quota
	Logger  zerolog.Logger
	// Host and Observer default to Nop.
	Host     Host
	Observer Observer
}

// Replica is one partition's replica on this node.
type Replica struct {
	core
	proposer    proposer
	reader      reader
	locks       *lockService
	pessimistic pessimisticTable
	closed      atomic.Pointer[closed] // nil until the leader has closed a timestamp for this replica
	// configuring serialises membership changes with Freeze.
	configuring contextMutex
	// leading cancels the goroutine that lead started and waits for it. It may be nil. Only the Raft
	// group's goroutine uses it.
	leading func()
	cancel  context.CancelFunc
}

// entriesInFlight is how many entries of one partition wait for their turn to be completed, beside the one that is being completed and
// the one in the making. More do not help: what waits gathers into a larger entry, and each entry costs messages and a sync on
// every node. Measured on three nodes, 50 clients: 5 to 25 % less CPU for a write with 0 than with 4.
const entriesInFlight = 0

// Open opens a replica whose partition stands in the store.
func Open(cfg Config) (*Replica, error) {
	machine, err := fsm.Open(cfg.Store, cfg.ID)
	if err != nil {
		return nil, err
	}
	cfg.Host, cfg.Observer = cmp.Or[Host](cfg.Host, Nop{}), cmp.Or[Observer](cfg.Observer, Nop{})
	r := &Replica{core: core{cfg: cfg, machine: machine}, configuring: make(contextMutex, 1)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.locks = newLockService(&r.core, &r.proposer)
	r.proposer = proposer{
		core:      &r.core,
		queue:     newQueue(cfg.Limits),
		appending: newAppendGate(),
		entries:   make(chan entry, entriesInFlight),
		annotate:  r.locks.annotate,
	}
	r.reader = reader{core: &r.core, queue: r.proposer.queue, annotate: r.locks.annotate}
	r.reader.recent.init(cfg.Limits.RecentBytes)
	r.pessimistic.clock = cfg.Clock
	machine.Observe(r.observe)
	machine.ObserveRange(r.rangeChanged)
	if cfg.ID == fsm.Meta {
		machine.ObserveDocuments(cfg.Observer.MetaChanged)
	}
	sm := &stateMachine{Machine: machine, inDoubt: &r.proposer.inDoubt, cfg: &r.cfg}
	group := raftgroup.GroupConfig{
		ID:             cfg.ID,
		Machine:        sm,
		Bootstrap:      cfg.Bootstrap,
		BornAt:         cfg.BornAt,
		Dir:            cfg.Dir,
		Filled:         machine.Filled,
		Preload:        sm.ingest,
		Admit:          sm.admit,
		OnSnapshotSent: func(to string) { cfg.Observer.SnapshotSent(cfg.ID, to) },
		OnLeader:       r.lead,
		OnFollower:     r.follow,
		OnStored:       r.proposer.appending.end,
	}
	r.group, err = cfg.Groups.Open(group)
	if err != nil {
		r.cancel()
		return nil, fmt.Errorf("partition %d: %w", cfg.ID, err)
	}
	r.running.Go(r.proposer.propose)
	r.running.Go(r.proposer.complete)
	r.running.Go(func() { r.locks.leases.run(r.ctx.Done()) })
	r.running.Go(func() { r.locks.waiters.run(r.ctx.Done()) })
	return r, nil
}

// observe is told of changes by the state machine.
func (r *Replica) observe(changes []mvcc.Change) {
	r.locks.leases.observe(changes)
	r.locks.waiters.observe(changes)
	r.reader.recent.observe(changes, r.cfg.Clock)
	if r.Leads() {
		r.cfg.Observer.KeysChanged(changes)
	}
}

// rangeChanged is told by the state machine that the range has changed: what is kept in memory for names that went to another partition
// goes with them, and what was kept by mistake for names that have come is forgotten.
func (r *Replica) rangeChanged(c fsm.RangeChange) {
	s := r.machine.State()
	stayed := func(name []byte) bool { return s.Owns(name) && c.Before.Owns(name) }
	loadLeases := r.locks.gain(c.Gained(&s)) // before lines are ended, so that none is made in between
	r.locks.leases.narrow(stayed)
	r.locks.waiters.narrow(stayed)
	r.pessimistic.dropAll()
	if len(c.Absorbed) > 0 {
		r.reader.recent.end()
	}
	loadLeases()
	r.cfg.Observer.RangeChanged(r.cfg.ID, c)
}

// Close stops the replica and waits for all it started. What waits in its queue ends with ErrStopped.
func (r *Replica) Close() error {
	reason := ErrStopped
	if r.subsumed.Load() {
		reason = ErrNotLeader
	}
	r.term.Store(0)
	fail(r.proposer.queue.stop(), reason)
	r.cancel()
	r.locks.waiters.follow(reason)
	err := r.group.Close()
	r.running.Wait()
	return err
}

// lead is called by the group when this replica leads in a term and has applied everything before. What it takes to serve may
// have to wait for the clock's leader for as long as the term lasts, so it has a goroutine of its own.
func (r *Replica) lead(term uint64) {
	if r.cfg.Stamper == nil {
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
		}
	})
}

// prepare raises the floor to a fresh timestamp and starts the leases. It is false when ctx ended before.
func (r *Replica) prepare(ctx context.Context) bool {
	first, err := r.cfg.Stamper.Next(ctx, 1)
	for err != nil {
		if !clock.Pause(ctx, timestampRetry) {
			return false
		}
		first, err = r.cfg.Stamper.Next(ctx, 1)
	}
	if r.maxRead.raise(ctx, first) != nil {
		return false
	}
	s := r.machine.State()
	if err := r.locks.leases.lead(r.cfg.Store, s.From, s.To); err != nil {
		// It would lead and serve nothing, and nobody else could lead.
		r.fatal(fmt.Errorf("partition %d: cannot load lock leases: %w", r.cfg.ID, err))
		return false
	}
	return ctx.Err() == nil
}

// timestampRetry is after how long a new leader asks again for a timestamp.
const timestampRetry = 50 * time.Millisecond

func (r *Replica) serve(term uint64) {
	r.cfg.Observer.LeadershipGained(r.cfg.ID, term)
	r.pessimistic.reset(true)
	r.locks.waiters.lead()
	r.term.Store(term)
	r.cfg.Logger.Info().Uint32("partition", r.cfg.ID).Uint64("term", term).Msg("became partition leader")
	r.cfg.Observer.Serving(r.cfg.ID)
}

// follow is called by the group when the term that lead was called for has ended, on the same goroutine.
func (r *Replica) follow() {
	if r.leading != nil {
		r.leading()
		r.leading = nil
	}
	r.term.Store(0)
	r.pessimistic.reset(false)
	r.locks.leases.follow()
	r.locks.waiters.follow(ErrNotLeader)
	r.reader.recent.end()
	r.cfg.Observer.LeadershipLost(r.cfg.ID)
}

// Submit puts a unit into the queue; its end is told by Pending. An error says that it was refused: nothing was changed. The
// operations belong to the replica from now on.
//
// A LockAcquire for a lock that others wait for does not overtake them: it serves only an owner who holds the lock.
func (r *Replica) Submit(u fsm.Unit) (*Pending, error) {
	return r.locks.submit(u)
}

// SubmitNumbered is Submit for units that another node sent under a number. ops are those of all the units; the units and their
// binary form belong to the replica from now on.
func (r *Replica) SubmitNumbered(batches []fsm.Unit, encoded []byte, requestID fsm.Number) (*Pending, error) {
	p := &Pending{batches: len(batches), requestID: &requestID}
	changed := false
	for i, u := range batches {
		result, other := r.locks.waiters.preventOvertaking(u)
		batches[i], changed = result, changed || other
		p.ops = append(p.ops, result...)
	}
	if changed {
		encoded = nil
		for _, u := range batches {
			encoded = fsm.AppendUnit(encoded, u)
		}
	}
	p.encoded = encoded
	return r.locks.submitAndGrant(p)
}

// Write submits a unit and waits for its end, as Await does.
func (r *Replica) Write(ctx context.Context, u fsm.Unit) ([]op.Result, error) {
	p, err := r.Submit(u)
	if err != nil {
		return nil, err
	}
	return p.Await(ctx)
}

// Nudge puts an entry of nothing into the log, if this replica leads, so that the others learn at once what is committed.
func (r *Replica) Nudge() {
	if term := r.term.Load(); term != 0 {
		r.group.Propose(fsm.AppendHeader(nil, term, 0, 0))
	}
}

// ID is the partition's number.
func (r *Replica) ID() uint32 { return r.cfg.ID }

// Machine is the replica's state machine.
func (r *Replica) Machine() *fsm.Machine { return r.machine }

// Group is the replica's group.
func (r *Replica) Group() Group { return r.group }

// Tenure is a leadership of a partition, for as long as its range is the same.
type Tenure struct {
	Partition   uint32
	Term, Epoch uint64
}

// Tenure is the present one, and whether the partition has all names.
func (r *Replica) Tenure() (t Tenure, whole bool) {
	s := r.machine.State()
	return Tenure{r.cfg.ID, r.term.Load(), s.Epoch}, fsm.Compare(s.From, op.Position{}) == 0 && fsm.IsEnd(s.To)
}

// Leads tells whether this replica believes that it leads and is ready. It is a hint for routing and for displays, never a
// reason to answer a read.
func (r *Replica) Leads() bool { return r.term.Load() != 0 }

// Waiting is how many operations wait for a log entry.
func (r *Replica) Waiting() int { return r.proposer.queue.waiting() }

// ChangeReads are how many pages of changes were read here by looking at the names that have changed lately, and at all names.
func (r *Replica) ChangeReads() (recent, all uint64) {
	return r.reader.recent.used.Load(), r.reader.recent.walked.Load()
}

// Stats are how many operations were written and read here, and in how many log entries.
func (r *Replica) Stats() (written, read, entries uint64) {
	return r.stats.ops.Load(), r.stats.reads.Load(), r.stats.entries.Load()
}

// Advised is how many locks of pessimistic transactions this replica knows of.
func (r *Replica) Advised() int { return r.pessimistic.held() }

// Measure measures what is asked of the partition since the last time, at now on the monotonic clock: call it about once a second, from one
// goroutine. Where there were much operations per second, or more, at each time for as long as lasting, it looks for the point that halves them.
func (r *Replica) Measure(now time.Duration, busy uint64, lasting time.Duration) Load {
	state := r.machine.State()
	ops, writes := r.stats.reads.Load(), r.stats.ops.Load()
	m := &r.load
	if term := r.term.Load(); term == 0 || term != m.term || state.Epoch != m.epoch {
		m.restart(term, state.Epoch, now, ops+writes, writes)
		return Load{}
	}
	m.advance(now, ops+writes, writes)
	m.keep(&state)
	l := Load{Measured: m.at - m.since, OpsPerSec: m.opsRate / max(m.weight, 1e-9), WritesPerSec: m.writesRate / max(m.weight, 1e-9)}
	if m.sustained(l.OpsPerSec >= float64(busy), lasting) {
		l.HalfLoad = halfPoint(m.kept)
	}
	return l
}
