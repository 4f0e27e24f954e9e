package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/clock"
)

// enqueueTimeout limits how long a membership change waits for an earlier one to commit, if the
// context has no deadline.
const enqueueTimeout = 10 * time.Second

// AddNonvoter adds a non-voter or updates a member's address. An existing voter keeps its vote.
// Like all membership changes, it returns when the change is committed, is idempotent and returns
// the errors of a proposal.
func (g *Group) AddNonvoter(ctx context.Context, p Peer) error {
	return g.change(ctx, func(r *raft.Raft, wait time.Duration) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), 0, wait)
	})
}

// AddVoter makes a peer a voter. The peer should have caught up first, because it counts toward the
// quorum at once and cannot vote while its log is empty.
func (g *Group) AddVoter(ctx context.Context, p Peer) error {
	return g.change(ctx, func(r *raft.Raft, wait time.Duration) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), 0, wait)
	})
}

// Demote turns a voter into a non-voter.
func (g *Group) Demote(ctx context.Context, id string) error {
	return g.change(ctx, func(r *raft.Raft, wait time.Duration) raft.IndexFuture {
		return r.DemoteVoter(raft.ServerID(id), 0, wait)
	})
}

// Remove removes a member. A leader that removes itself steps down when the change commits, so
// callers should transfer leadership first.
func (g *Group) Remove(ctx context.Context, id string) error {
	return g.change(ctx, func(r *raft.Raft, wait time.Duration) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), 0, wait)
	})
}

// storedPoll is the interval at which ConfirmWithout checks the followers' progress.
const storedPoll = 5 * time.Millisecond

// ConfirmWithout returns nil once a new entry is on the disks of a majority of the voters that would remain without
// one of the others. A removal or demotion needs that majority from the moment it is appended, even to be undone.
// A probe would not show that it works, because a voter with a hung disk answers probes. The errors are those of
// ReadIndex and of a proposal.
func (g *Group) ConfirmWithout(ctx context.Context, voter string) error {
	inst, term, err := g.leading()
	v := g.voters.load()
	i := slices.Index(v.ids, voter)
	if err != nil || i < 0 {
		return err
	}
	others := slices.Delete(slices.Clone(v.others), i, i+1)
	index := inst.raft.LastIndex() + 1
	committed := make(chan error, 1)
	go func() { committed <- inst.barrier() }() // It must outlive ctx, because reads wait for it. It ends with the instance.
	select {
	case err = <-committed:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return proposalError(err)
	}
	for {
		stored := 1 // Nothing commits before it is durable on the leader.
		for _, addr := range others {
			if inst.transport.followers.matched(raft.ServerAddress(addr), term) >= index {
				stored++
			}
		}
		switch remaining := len(others) + 1; {
		case 2*stored > remaining:
			return nil
		case leads(inst) != term:
			return ErrNotLeader
		case !clock.Pause(ctx, storedPoll):
			return fmt.Errorf("only %d of %d voters have stored a new entry: %w", stored, remaining, ctx.Err())
		}
	}
}

// change proposes a membership change and waits for it to commit.
func (g *Group) change(ctx context.Context, propose func(*raft.Raft, time.Duration) raft.IndexFuture) error {
	inst, err := g.proposer()
	if err != nil {
		return err
	}
	wait := enqueueTimeout
	if deadline, ok := ctx.Deadline(); ok {
		wait = max(time.Until(deadline), time.Millisecond)
	}
	f := propose(inst.raft, wait)
	if !enqueued(f) {
		return fmt.Errorf("%w: %w", ErrNotProposed, f.Error())
	}
	return proposalError(await(ctx, inst, f))
}

// CommittedMembers returns the members if this replica leads and its latest configuration is
// committed. No later leader can use an earlier configuration.
func (g *Group) CommittedMembers(ctx context.Context) ([]Peer, error) {
	inst, term, err := g.leading()
	if err != nil {
		return nil, err
	}
	peers := peersOf(inst.configuration())
	if err := g.ReadIndex(ctx); err != nil {
		return nil, err
	}
	if err := g.store.checkNoConfigChangeAfter(inst.raft.CommitIndex()); err != nil {
		return nil, err
	}
	if leads(inst) != term {
		return nil, ErrNotLeader // The configuration may be from an earlier term.
	}
	return peers, nil
}

// proposer returns the instance if it may take a proposal, and otherwise ErrNotProposed with the cause.
func (g *Group) proposer() (*instance, error) {
	inst := g.instance.Load()
	switch {
	case g.failure() != nil:
		return nil, fmt.Errorf("%w: %w", ErrNotProposed, g.failure())
	case inst == nil || inst.raft.State() != raft.Leader:
		return nil, fmt.Errorf("%w: %w", ErrNotProposed, ErrNotLeader)
	}
	return inst, nil
}

// TransferLeadership transfers leadership to another voter. Proposals are rejected meanwhile, for
// a time that allowForTransfer limits. After an error the transfer has not happened, but may still complete.
func (g *Group) TransferLeadership(ctx context.Context, toID string) error {
	inst, err := g.proposer()
	if err != nil {
		return err
	}
	peers := peersOf(inst.configuration())
	i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == toID })
	if i < 0 || !peers[i].Voter {
		return fmt.Errorf("%q is not a voter of group %d", toID, g.cfg.ID)
	}
	if toID == g.host.cfg.NodeID {
		return nil
	}
	if err := inst.transfers.begin(toID); err != nil {
		return err
	}
	inst.allowForTransfer(raft.ServerAddress(peers[i].Addr))
	defer inst.setElectionTimeout(0)
	g.yieldedTerm.Store(inst.raft.CurrentTerm())
	err = await(ctx, inst, inst.raft.LeadershipTransferToServer(raft.ServerID(toID), raft.ServerAddress(peers[i].Addr)))
	inst.transfers.end(toID, err)
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		inst.refusingSince.Store(nil) // This transfer explains the rejections during it.
	}
	return err
}
