package partition

import (
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// tenureStart is the time, on the monotonic clock, at which this replica began to serve in a term.
type tenureStart struct {
	term uint64
	at   time.Duration
}

// tenureMilli returns how long this replica has been serving in a term. Entries carry it to advance
// the lease clock (see fsm.LeaseClock).
func (c *core) tenureMilli(term uint64) int64 {
	start := c.tenure.Load()
	if start == nil || start.term != term {
		return 0
	}
	return (c.cfg.Clock.Mono() - start.at).Milliseconds()
}

// proposeTenure proposes an entry that only advances the lease clock. ok is false if this replica
// does not lead or the partition has no lease clock.
func (c *core) proposeTenure() (p raftgroup.Proposal, ok bool) {
	term, version := c.term.Load(), c.machine.Version()
	if term == 0 || version < op.V2 {
		return p, false
	}
	return c.group.Propose(fsm.AppendHeader(nil, version, term, 0, c.tenureMilli(term), 0)), true
}

// recordTimeout limits how long RecordLeaseClock waits for its entry.
const recordTimeout = 500 * time.Millisecond

// RecordLeaseClock writes the progress of the leases to the log, so that the next leader continues
// them from here. It does nothing unless this replica leads and locks are held. After a failure,
// the leases last up to recordInterval longer.
func (r *Replica) RecordLeaseClock(ctx context.Context) {
	if !r.locks.leases.any() {
		return
	}
	if p, ok := r.proposeTenure(); ok {
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		_, _, _ = p.Wait(ctx)
	}
}

// TransferLeadership transfers the leadership to another voter. Leases keep their remaining time.
func (r *Replica) TransferLeadership(ctx context.Context, to string) error {
	r.RecordLeaseClock(ctx)
	return r.group.TransferLeadership(ctx, to)
}
