package partition

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// core is the state that a Replica shares with its proposer, reader and lock service.
type core struct {
	cfg     Config
	machine *fsm.Machine
	group   Group
	// term is the Raft term in which the replica leads, or 0 if it does not lead or is not ready to
	// serve.
	term    atomic.Uint64
	tenure  atomic.Pointer[tenureStart] // nil until the replica first serves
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
type counters struct{ entries, ops, reads, changePages atomic.Uint64 }

func (c *core) frozen() bool { return c.machine.FrozenFor().By != 0 }

func (c *core) countReads(ops []op.Op) {
	total := c.stats.reads.Add(uint64(len(ops)))
	c.load.sample(total-uint64(len(ops)), total, ops)
}

// confirmLeadership returns when a quorum has confirmed that this replica was the leader after the
// call began, and the replica has applied everything committed by then.
func (c *core) confirmLeadership(ctx context.Context) error {
	err := c.group.ReadIndex(ctx)
	if errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, raftgroup.ErrNotReady) {
		return ErrNotLeader
	}
	return err
}

// prepareRead returns when this replica has confirmed its leadership and has applied all writes at
// or below a timestamp.
func (c *core) prepareRead(ctx context.Context, at op.Timestamp) error {
	if c.term.Load() == 0 {
		return ErrNotLeader
	}
	if err := c.maxRead.raise(ctx, at); err != nil {
		return err
	}
	return c.confirmLeadership(ctx)
}

func (c *core) fatal(err error) {
	c.cfg.Logger.Error().Err(err).Uint32("partition", c.cfg.ID).Msg("fatal error: this replica cannot serve the partition")
	c.cfg.Host.Fatal(err)
}

// signal wakes one goroutine. Notifications that arrive before it runs are merged.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
