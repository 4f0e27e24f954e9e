package partition

import (
	"context"
	"errors"

	"kahuna/internal/op"
)

// A partition that is to be taken over by its left neighbour is frozen in its log (fsm/merge.go). What the leader does beside the log
// follows: it takes no more operations, for they would only bounce, closes no timestamps, and changes no members.

// ErrFrozen: the partition is frozen, and the members of its group stay. Nothing was changed.
var ErrFrozen = errors.New("the partition is frozen for a merge")

// Frozen tells whether the partition is frozen, as applied here.
func (r *Replica) Frozen() bool { return r.frozen() }

// Configure runs a change of the group's members, while the partition is not being frozen and unless it is.
func (r *Replica) Configure(ctx context.Context, change func() error) error {
	if err := r.configuring.lock(ctx); err != nil {
		return err
	}
	defer r.configuring.unlock()
	if r.Frozen() {
		return ErrFrozen
	}
	return change()
}

// contextMutex is a mutex whose lock can be cancelled. It must have a capacity of 1.
type contextMutex chan struct{}

func (m contextMutex) lock(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m contextMutex) unlock() { <-m }

// Freeze freezes the partition that this replica leads. It gives the members of the group, which stay the same from then on. Again for
// the same it does no harm.
func (r *Replica) Freeze(ctx context.Context, o *op.Freeze) (members []string, err error) {
	if err := r.configuring.lock(ctx); err != nil {
		return nil, err
	}
	defer r.configuring.unlock()
	if err := r.proposer.writeWhenFrozen(ctx, o); err != nil {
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
	return r.proposer.writeWhenFrozen(ctx, &op.Unfreeze{By: by, Left: left, Epoch: s.Epoch})
}

// End is Close for a partition that was taken over by its neighbour: whoever waits is sent there, for what has not happened in the
// frozen partition by now never will.
func (r *Replica) End() error {
	r.subsumed.Store(true)
	return r.Close()
}
