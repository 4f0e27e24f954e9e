package raftgroup

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Proposal is an entry on its way. Wait may be called once.
type Proposal struct {
	group    *Group
	instance *instance
	future   raft.ApplyFuture
	err      error
	wait     func(ctx context.Context) (index uint64, result any, err error) // of a Promise
}

// failedResult is what an entry gets in place of a result when the state machine failed.
type failedResult struct{ err error }

// Promise is a proposal to what simulations have in place of a group: wait is its Wait.
func Promise(wait func(ctx context.Context) (index uint64, result any, err error)) Proposal {
	return Proposal{wait: wait}
}

// Propose hands an entry to the log, which owns data from now on. It may wait until Raft takes it; entries proposed by one
// goroutine are appended in that order.
func (g *Group) Propose(data []byte) Proposal {
	if err := g.failure(); err != nil {
		return Proposal{err: errors.Join(ErrNotProposed, err)}
	}
	inst := g.instance.Load()
	if inst == nil || inst.raft.State() != raft.Leader {
		return g.notProposed(ErrNotLeader)
	}
	f := inst.raft.Apply(data, 0)
	if !enqueued(f) {
		return g.notProposed(f.Error())
	}
	return Proposal{group: g, instance: inst, future: f}
}

// notProposed is a proposal that Raft did not take. The group may have failed since it was asked for.
func (g *Group) notProposed(why error) Proposal {
	return Proposal{err: errors.Join(fmt.Errorf("%w: %w", ErrNotProposed, why), g.failure())}
}

// Wait returns the index and the state machine's result of the entry. An error is ErrNotProposed or ErrUncertain, together with
// ErrFailed if the group has failed. When ctx ends first, it is ErrUncertain.
func (p Proposal) Wait(ctx context.Context) (index uint64, result any, err error) {
	switch {
	case p.err != nil:
		return 0, nil, p.err
	case p.wait != nil:
		return p.wait(ctx)
	}
	if err := await(ctx, p.instance, p.future); err != nil {
		return 0, nil, p.failed(err)
	}
	p.group.watchdog.clear()
	result = p.future.Response()
	if f, failed := result.(failedResult); failed {
		return 0, nil, errors.Join(ErrUncertain, f.err)
	}
	return p.future.Index(), result, nil
}

func (p Proposal) failed(err error) error {
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		p.instance.refusedByTransfer()
	}
	return errors.Join(proposalError(err), p.group.failure())
}

// CommittedTerm is the term of the last entry that is known here to be committed; the state machine has everything up to it when
// it returns. If a replica led in an earlier term than that, what it proposed then and the state machine has not got was not
// committed and never will be: terms in a log only rise, so no log has both the committed entry and, behind it, one of an
// earlier term, and what was before it has been applied. (Unless a snapshot was installed, which may have held it.)
func (g *Group) CommittedTerm(ctx context.Context) (uint64, error) {
	inst := g.instance.Load()
	switch {
	case g.failure() != nil:
		return 0, g.failure()
	case inst == nil:
		return 0, ErrClosed
	}
	commit := inst.raft.CommitIndex()
	term, ok := g.store.entryTerm(commit)
	if !ok {
		return 0, fmt.Errorf("committed entry %d of group %d is not in the log", commit, g.cfg.ID)
	}
	return term, g.store.progress.wait(ctx, g.store.lastForMachine(commit))
}
