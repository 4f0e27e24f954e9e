package partition

import (
	"context"
	"fmt"
	"sync"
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
	ID      uint32
	Groups  Groups
	Store   *storage.Store
	Clock   clock.Clock
	Stamper Stamper // nil for the meta group, whose operations bear no timestamps
	// OwnStamps takes timestamps for an entry, as Stamper.Next does, when this node may do so by itself. May be nil.
	OwnStamps func(t Tenure, n int) (first op.Timestamp, ok bool)
	Node      string // the id of this node, as the group knows it
	Bootstrap []raftgroup.Peer
	BornAt    uint64 // with Bootstrap: the group begins with a state, that of this index (raftgroup.GroupConfig)
	Dir       string // for the group's marker and snapshots under way
	Limits    Limits
	Waiters   *Quota // of the node, for who waits for locks; nil: as many as there may be
	Logger    zerolog.Logger
	// OnLeader and OnFollower tell that the replica leads, and may be asked, and that it no longer does. May be nil.
	OnLeader   func(term uint64)
	OnFollower func()
	// OnServing tells that the replica leads and is asked: OnChanges is told of whatever is applied from here on. What was applied
	// before, the former leader may not have told of either. It must not wait. May be nil.
	OnServing func()
	// OnDocuments tells that documents of the meta group may have changed here. It must not wait. May be nil.
	OnDocuments func()
	// OnChanges is told what became of names, after it is in the store, while this replica leads. It runs on the goroutine that
	// applies, and must not wait. May be nil.
	OnChanges func([]mvcc.Change)
	// OnRange tells that the partition's range has changed here, and which partitions were born from it or taken over by it
	// (fsm.Machine.ObserveRange). It must not wait. May be nil.
	OnRange func(fsm.RangeChange)
	// Admit tells why a snapshot of such a state may not be installed now; nil when it may. Then, possibly after a restart of the node,
	// OnRestoring is told of it, which sees to it that nothing else here has anything of its range any more; an error is a fault. When
	// the snapshot is installed, OnRestored follows. May be nil.
	Admit       func(*fsm.State) error
	OnRestoring func(*fsm.State) error
	OnRestored  func()
	// OnSnapshotSent is that of raftgroup.GroupConfig.
	OnSnapshotSent func(to string)
	// Room tells why the disk is to take no more now; nil when it may. May be nil.
	Room func() error
	// Elsewhere runs operations wherever they can be run by now, and nobody waits for their end. It must not wait. May be nil.
	Elsewhere func([]op.Op)
	// OnFault is told that what the store has of the partition can't be read, so that the replica can't serve when it leads. May be
	// called from any goroutine, and must not wait. May be nil.
	OnFault func(error)
}

// Replica is one partition's replica on this node.
type Replica struct {
	cfg      Config
	machine  *fsm.Machine
	group    Group
	queue    *queue
	floor    floor
	fates    fates
	settling sync.WaitGroup // entries whose end is looked for
	leases   *leases
	advice   advice
	waiters  *waiters
	recent   recent
	leading  func()        // ends what lead has started and waits for it; nil: nothing. For the group's goroutine only
	term     atomic.Uint64 // that this replica leads in; 0: it does not, or is not ready
	entries  chan entry    // in flight, oldest first
	writing  writing
	closed   atomic.Pointer[closed] // nil: nothing is known
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	stats    counters
	meter    meter

	configuring chan struct{} // has room for one: who changes the group's members, or freezes the partition
	ended       atomic.Bool   // the partition was taken over by its neighbour
	spools      atomic.Bool   // a snapshot could not be preloaded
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
	r := &Replica{cfg: cfg, machine: machine, queue: newQueue(cfg.Limits), entries: make(chan entry, entriesInFlight), writing: newWriting(),
		configuring: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.leases = newLeases(r)
	r.advice.clock = cfg.Clock
	r.waiters = newWaiters(r)
	r.recent.init(cfg.Limits.RecentBytes)
	machine.Observe(r.observe)
	machine.ObserveRange(r.ranged)
	if cfg.OnDocuments != nil {
		machine.ObserveDocuments(cfg.OnDocuments)
	}
	group := raftgroup.GroupConfig{ID: cfg.ID, Machine: machineOf{machine, cfg.Store, &r.fates, &members{}, &r.cfg}, Bootstrap: cfg.Bootstrap,
		BornAt: cfg.BornAt, Filled: machine.Filled, Preload: r.preload, OnSnapshotSent: cfg.OnSnapshotSent,
		Dir: cfg.Dir, OnLeader: r.lead, OnFollower: r.follow, OnStored: r.writing.end}
	if cfg.Admit != nil {
		group.Admit = r.admit
	}
	r.group, err = cfg.Groups.Open(group)
	if err != nil {
		r.cancel()
		return nil, fmt.Errorf("partition %d: %w", cfg.ID, err)
	}
	r.start(r.propose)
	r.start(r.complete)
	r.start(r.leases.run)
	r.start(r.waiters.run)
	return r, nil
}

// observe is told of changes by the state machine.
func (r *Replica) observe(changes []mvcc.Change) {
	r.leases.observe(changes)
	r.waiters.observe(changes)
	r.recent.observe(changes, r.cfg.Clock)
	if r.cfg.OnChanges != nil && r.Leads() {
		r.cfg.OnChanges(changes)
	}
}

// ranged is told by the state machine that the range has changed: what is kept in memory for names that went to another partition
// goes with them, and what was kept by mistake for names that have come is forgotten.
func (r *Replica) ranged(c fsm.RangeChange) {
	s := r.machine.State()
	stayed := func(name []byte) bool { return s.Owns(name) && c.Before.Owns(name) }
	adopt := r.gain(c.Gained(&s)) // before lines are ended, so that none is made in between
	r.leases.narrow(stayed)
	r.waiters.narrow(stayed)
	r.advice.forget()
	if len(c.Absorbed) > 0 {
		r.recent.end()
	}
	adopt()
	if r.cfg.OnRange != nil {
		r.cfg.OnRange(c)
	}
}

func (r *Replica) start(f func()) { r.running.Go(f) }

// Close stops the replica and waits for all it started. What waits in its queue ends with ErrStopped.
func (r *Replica) Close() error {
	r.term.Store(0)
	fail(r.queue.stop(), r.stopped())
	r.cancel()
	r.waiters.follow(r.stopped())
	err := r.group.Close()
	r.leases.stop()
	r.waiters.stop()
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
	r.start(func() {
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
		if !clock.Pause(ctx, clockRetry) {
			return false
		}
		first, err = r.cfg.Stamper.Next(ctx, 1)
	}
	if r.floor.raise(ctx, first) != nil {
		return false
	}
	if err := r.leases.lead(r.cfg.Store); err != nil {
		// It would lead and serve nothing, and nobody else could lead.
		r.fault(fmt.Errorf("partition %d: the leases could not be read: %w", r.cfg.ID, err))
		return false
	}
	return ctx.Err() == nil
}

func (r *Replica) fault(err error) {
	r.cfg.Logger.Error().Err(err).Msg("the partition can't be served here")
	if r.cfg.OnFault != nil {
		r.cfg.OnFault(err)
	}
}

// clockRetry is after how long a new leader asks again for a timestamp.
const clockRetry = 50 * time.Millisecond

func (r *Replica) serve(term uint64) {
	if r.cfg.OnLeader != nil {
		r.cfg.OnLeader(term)
	}
	r.advice.reset(true)
	r.waiters.lead()
	r.term.Store(term)
	r.cfg.Logger.Info().Uint32("partition", r.cfg.ID).Uint64("term", term).Msg("leads the partition")
	if r.cfg.OnServing != nil {
		r.cfg.OnServing()
	}
}

// follow is called by the group when the term that lead was called for has ended, on the same goroutine.
func (r *Replica) follow() {
	if r.leading != nil {
		r.leading()
		r.leading = nil
	}
	r.term.Store(0)
	r.advice.reset(false)
	r.leases.follow()
	r.waiters.follow(ErrNotLeader)
	r.recent.end()
	if r.cfg.OnFollower != nil {
		r.cfg.OnFollower()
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
func (r *Replica) Waiting() int { return r.queue.waiting() }

// ChangeReads are how many pages of changes were read here by looking at the names that have changed lately, and at all names.
func (r *Replica) ChangeReads() (recent, all uint64) {
	return r.recent.used.Load(), r.recent.walked.Load()
}

// Stats are how many operations were written and read here, and in how many log entries.
func (r *Replica) Stats() (written, read, entries uint64) {
	return r.stats.ops.Load(), r.stats.reads.Load(), r.stats.entries.Load()
}
