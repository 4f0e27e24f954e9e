package partition

import (
	"context"
	"errors"

	"kahuna/internal/op"
)

// A partition is frozen in its log before its left neighbour subsumes it (see fsm/merge.go). While
// it is frozen, the leader accepts no operations, closes no timestamps and makes no membership
// changes.

// ErrFrozen is returned for a membership change of a frozen partition. Nothing was changed.
var ErrFrozen = errors.New("the partition is frozen for a merge")

// Configure runs a membership change, unless the partition is frozen. It excludes a concurrent
// Freeze.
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

// Freeze freezes the partition on its leader and returns the group's members, which cannot change
// afterwards. Repeating it for the same attempt is harmless.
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

// Unfreeze ends a freeze for the neighbour by at epoch left or earlier, and cancels any Freeze in
// flight. The neighbour's log must have passed that epoch without merging.
func (r *Replica) Unfreeze(ctx context.Context, by uint32, left uint64) error {
	s := r.machine.State()
	return r.proposer.writeWhenFrozen(ctx, &op.Unfreeze{By: by, Left: left, Epoch: s.Epoch})
}

// CloseSubsumed is CloseRemoved for a partition that its neighbour has subsumed. Entries in flight
// get ErrNotLeader too, because they can no longer take effect.
func (r *Replica) CloseSubsumed() error {
	r.subsumed.Store(true)
	return r.CloseRemoved()
}
