package partition

import (
	"context"
	"time"

	"kahuna/raftgroup"
)

// Group is a replica's replicated log. raftgroup.Group implements and documents it. Simulations
// substitute their own.
type Group interface {
	Propose(data []byte) raftgroup.Proposal
	ProposalSpacing() time.Duration
	ReadIndex(ctx context.Context) error
	ReadIndexWith(ctx context.Context, voter string, voterTerm uint64) error
	WaitApplied(ctx context.Context, index uint64) error
	CommitFor(follower string) (raftgroup.Commit, error)
	LearnCommit(ctx context.Context, leader string, c raftgroup.Commit) error
	CommittedTerm(ctx context.Context) (uint64, error)
	CommittedMembers(ctx context.Context) ([]raftgroup.Peer, error)
	QuorumWith(voter string) (term uint64, quorum bool, err error)
	ConfirmsTerm(term uint64) bool
	KnownTerm() uint64
	ConfirmWithout(ctx context.Context, voter string) error
	Leader() (id, addr string)
	Status() raftgroup.Status
	Campaign()
	TransferLeadership(ctx context.Context, toID string) error
	StepDown()
	AddNonvoter(ctx context.Context, p raftgroup.Peer) error
	AddVoter(ctx context.Context, p raftgroup.Peer) error
	Demote(ctx context.Context, id string) error
	Remove(ctx context.Context, id string) error
	Compact() error
	CompactPast(index uint64) error
	Close() error
}

// Groups opens the groups of a node. Close closes all of them.
type Groups interface {
	Open(cfg raftgroup.GroupConfig) (Group, error)
	// Expect is raftgroup.Host.Expect.
	Expect(groups []uint32)
	Close() error
}

// Raft returns the Groups of a Raft host.
func Raft(host *raftgroup.Host) Groups { return raftGroups{host} }

type raftGroups struct{ *raftgroup.Host }

func (g raftGroups) Open(cfg raftgroup.GroupConfig) (Group, error) {
	group, err := g.Host.Open(cfg)
	if err != nil {
		return nil, err
	}
	return group, nil
}
