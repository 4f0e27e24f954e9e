package raftgroup

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Proposal is a proposed entry. Wait may be called once.
type Proposal struct {
	instance *instance
	future   raft.ApplyFuture
	err      error
	wait     func(ctx context.Context) (index uint64, result any, err error) // set by ProposalFunc
}

// failedResult replaces an entry's result after the state machine has failed.
type failedResult struct{ err error }

// ProposalFunc returns a Proposal whose Wait calls wait. It is for fake groups in simulations.
func ProposalFunc(wait func(ctx context.Context) (index uint64, result any, err error)) Proposal {
	return Proposal{wait: wait}
}

// Propose submits an entry and takes ownership of data. It may block until Raft accepts the entry.
// Entries proposed by one goroutine are appended in order.
func (g *Group) Propose(data []byte) Proposal {
	inst, err := g.proposer()
	if err != nil {
		return Proposal{err: err}
	}
	f := inst.raft.Apply(data, 0)
	if !enqueued(f) {
		err = fmt.Errorf("%w: %w", ErrNotProposed, f.Error())
		return Proposal{err: errors.Join(err, g.failure())} // The group may have failed meanwhile.
	}
	return Proposal{instance: inst, future: f}
}

// Wait returns the entry's index and the state machine's result. An error is ErrNotProposed or
// ErrUncertain, joined with ErrFailed if the group has failed. If ctx ends first, the error is
// ErrUncertain.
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
	p.instance.refusingSince.Store(nil)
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
	return errors.Join(proposalError(err), p.instance.group.failure())
}

// CommittedTerm returns the term of the last entry that this replica knows to be committed, after
// the state machine has applied everything up to that entry.
//
// It resolves in-doubt proposals. A proposal from an earlier term that has not been applied by then
// will never commit: terms in a log only rise, so no log holds an entry of an earlier term after
// the committed entry. The exception is a proposal that an installed snapshot may have contained.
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
