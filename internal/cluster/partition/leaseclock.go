package partition

import (
	"context"
	"time"

	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// servedTerm is a term in which this replica has served as leader.
type servedTerm struct {
	term  uint64
	began time.Duration // on the monotonic clock
}

// servedMilli returns how long this replica has been serving in a term. Entries carry it to advance
// the lease clock (see fsm.LeaseClock).
func (c *core) servedMilli(term uint64) int64 {
	start := c.served.Load()
	if start == nil || start.term != term {
		return 0
	}
	return (c.cfg.Clock.Mono() - start.began).Milliseconds()
}

// ProposeEmpty proposes an entry without operations. ok is false if this replica does not lead.
// The entry advances the lease clock, and makes followers learn the commit index at once. It has no
// timestamp, so it must not upgrade the partition.
func (c *core) ProposeEmpty() (p raftgroup.Proposal, ok bool) {
	term := c.term.Load()
	if term == 0 {
		return p, false
	}
	return c.group.Propose(fsm.AppendHeader(nil, c.machine.Version(), term, 0, c.servedMilli(term), 0)), true
}

// recordTimeout limits how long RecordLeaseClock waits for its entry.
const recordTimeout = 500 * time.Millisecond

// RecordLeaseClock writes the progress of the leases to the log, so that the next leader continues
// them from here. It does nothing unless this replica leads and locks are held. After a failure,
// the leases last a few seconds longer.
func (r *Replica) RecordLeaseClock(ctx context.Context) {
	if locks, leases := r.locks.Held(); locks+leases == 0 {
		return
	}
	if p, ok := r.ProposeEmpty(); ok {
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
