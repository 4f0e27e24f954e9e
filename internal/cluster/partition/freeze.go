package partition

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A partition that is to be taken over by its left neighbour is frozen in its log (fsm/merge.go). What the leader does beside the log
// follows: it takes no more operations, for they would only bounce, closes no timestamps, and changes no members.

// ErrFrozen: the partition is frozen, and the members of its group stay. Nothing was changed.
var ErrFrozen = errors.New("partition: it is frozen, to be merged with its neighbour")

// Frozen tells whether the partition is frozen, as applied here.
func (r *Replica) Frozen() bool { return r.machine.FrozenFor().By != 0 }

// Configure runs a change of the group's members, while the partition is not being frozen and unless it is.
func (r *Replica) Configure(ctx context.Context, change func() error) error {
	if err := r.lockMembers(ctx); err != nil {
		return err
	}
	defer r.unlockMembers()
	if r.Frozen() {
		return ErrFrozen
	}
	return change()
}

func (r *Replica) lockMembers(ctx context.Context) error {
	select {
	case r.configuring <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *Replica) unlockMembers() { <-r.configuring }

// Freeze freezes the partition that this replica leads. It gives the members of the group, which stay the same from then on. Again for
// the same it does no harm.
func (r *Replica) Freeze(ctx context.Context, o *op.Freeze) (members []string, err error) {
	if err := r.lockMembers(ctx); err != nil {
		return nil, err
	}
	defer r.unlockMembers()
	if err := r.order(ctx, o); err != nil {
		return nil, err
	}
	peers, err := r.group.CommittedMembers(ctx)
	for _, p := range peers {
		members = append(members, p.ID)
	}
	return members, err
}

// Unfreeze ends what Freeze began for a neighbour at that epoch or before, and whatever Freeze is still on its way. That neighbour's log
// must have come above that epoch without having taken this partition over.
func (r *Replica) Unfreeze(ctx context.Context, by uint32, left uint64) error {
	s := r.machine.State()
	return r.order(ctx, &op.Unfreeze{By: by, Left: left, Epoch: s.Epoch})
}

// order writes an operation that a frozen partition obeys.
func (r *Replica) order(ctx context.Context, o op.Op) error {
	p, err := r.submit(&Pending{ops: fsm.Unit{o}, units: 1, encoded: fsm.AppendUnit(nil, fsm.Unit{o}), thaws: true})
	if err != nil {
		return err
	}
	results, err := p.Await(ctx)
	if err == nil && !results[0].Done {
		err = fmt.Errorf("partition: partition %d is at epoch %d, and does not do %T", r.cfg.ID, results[0].Rev, o)
	}
	return err
}

// End is Close for a partition that was taken over by its neighbour: whoever waits is sent there, for what has not happened in the
// frozen partition by now never will.
func (r *Replica) End() error {
	r.ended.Store(true)
	return r.Close()
}

// stopped is the end of what waits when the replica is closed.
func (r *Replica) stopped() error {
	if r.ended.Load() {
		return ErrNotLeader
	}
	return ErrStopped
}

// gain takes over, on the leader, what has come to the partition: the leases of its locks start afresh, with the call of adopt. Until
// they have, nobody stands in a line there: how a lock is held would not be known.
func (r *Replica) gain(from, to op.Position, some bool) (adopt func()) {
	if !some || !r.leases.leads() {
		return func() {}
	}
	s := &span{from, to}
	r.waiters.shut(s)
	return func() {
		r.start(func() {
			defer r.waiters.reopen(s)
			if err := r.leases.adopt(r.cfg.Store, from, to); err != nil {
				r.fault(fmt.Errorf("partition %d: the leases could not be read: %w", r.cfg.ID, err))
			}
		})
	}
}

// has tells whether a name lies in the range.
func (s *span) has(name []byte) bool {
	p := op.Position{Slot: op.Slot(name), Name: name}
	return fsm.Compare(p, s.from) >= 0 && (fsm.IsEnd(s.to) || fsm.Compare(p, s.to) < 0)
}
