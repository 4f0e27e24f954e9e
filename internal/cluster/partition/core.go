package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// core is the state that a Replica shares with its proposer and reader.
type core struct {
	cfg     Config
	machine *fsm.Machine
	group   Group
	// term is the Raft term in which the replica leads, or 0 if it does not lead or is not ready to
	// serve.
	term    atomic.Uint64
	served  atomic.Pointer[servedTerm] // nil until the replica first serves
	maxRead maxReadTimestamp
	stats   counters
	load    loadStats
	// subsumed is set when the partition has been subsumed by its left neighbour.
	subsumed atomic.Bool

	ctx     context.Context // cancelled by Close; its cause is the error for waiting requests
	running sync.WaitGroup  // the goroutines that Close waits for
}

// counters count the log entries proposed, the operations written and read, and the op.Changes
// among the reads.
type counters struct {
	entries, ops, reads, changePages atomic.Uint64
	// applying and backlog are the time.Durations behind Load.Applying and Load.Backlog.
	applying, backlog atomic.Int64
}

func (c *counters) work() work {
	writes := c.ops.Load()
	return work{
		ops: float64(c.reads.Load() + writes), writes: float64(writes),
		applying: time.Duration(c.applying.Load()).Seconds(), backlog: time.Duration(c.backlog.Load()).Seconds(),
	}
}

// Frozen reports whether this replica has applied a freeze that is still in force.
func (c *core) Frozen() bool { return c.machine.FrozenFor().By != 0 }

func (c *core) countReads(ops []op.Op) {
	c.stats.reads.Add(uint64(len(ops)))
	c.load.sample(ops)
}

// leaderEpoch returns the leader epoch of a term and the current range.
func (c *core) leaderEpoch(term uint64) LeaderEpoch {
	return LeaderEpoch{c.cfg.ID, term, c.machine.Epoch()}
}

// confirmLeadership returns when a quorum has confirmed that this replica was the leader after the
// call began, and the replica has applied everything committed by then. The quorum may include by,
// which confirms later.
func (c *core) confirmLeadership(ctx context.Context, by Confirmer) error {
	err := c.group.ReadIndexWith(ctx, by.Node, by.Term(c.cfg.ID))
	if errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, raftgroup.ErrNotReady) {
		return ErrNotLeader
	}
	return err
}

// prepareRead returns when this replica has confirmed its leadership and has applied all writes at
// or below a timestamp.
func (c *core) prepareRead(ctx context.Context, at op.Timestamp, by Confirmer) error {
	if c.term.Load() == 0 {
		return ErrNotLeader
	}
	if err := c.maxRead.raise(ctx, at); err != nil {
		return err
	}
	return c.confirmLeadership(ctx, by)
}

// prepareLatest returns when this replica has confirmed its leadership and has applied the writes that
// reads of the current state must see. See writeset.go.
func (c *core) prepareLatest(ctx context.Context, reads []op.Op, by Confirmer) error {
	since := c.maxRead.arrive()
	err := c.confirmLeadership(ctx, by)
	if err != nil || c.machine.Whole() { // Only now is an earlier split certain to be applied.
		return err
	}
	return c.maxRead.awaitWrites(ctx, since, reads)
}

// fatal reports an error after which the replica would keep the leadership without serving, so that
// the node must stop.
func (c *core) fatal(err error) {
	c.cfg.Logger.Error().Err(err).Uint32("partition", c.cfg.ID).Msg("fatal error: this replica cannot serve the partition")
	c.cfg.Host.Fatal(fmt.Errorf("partition %d: %w", c.cfg.ID, err))
}
