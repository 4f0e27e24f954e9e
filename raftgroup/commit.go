package raftgroup

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// Raft tells a follower the commit index only with the next entry, or after Timing.CommitTimeout. A follower that wants
// to read at once gets a Commit from its leader with some other response, and passes it to LearnCommit.

// Commit is an entry that the leader of its term has committed. Nodes exchange it in the order of its fields.
type Commit struct{ Term, Index uint64 }

// CommitFor returns the last committed entry, and sends the voter with an ID any entries that are being delayed for it.
// The errors are those of ReadIndex.
func (g *Group) CommitFor(follower string) (Commit, error) {
	inst, term, err := g.leading()
	if err != nil {
		return Commit{}, err
	}
	commit, err := commitIn(inst, term)
	if err != nil {
		return Commit{}, err
	}
	v := g.voters.load()
	if i := slices.Index(v.ids, follower); i >= 0 && inst.transport.followers.matched(raft.ServerAddress(v.others[i]), term) < commit.Index {
		inst.transport.speeds.hurry(v.others[i])
	}
	return commit, nil
}

// commitIn returns the last committed entry of an instance that has been a ready leader in a term, and so has committed an
// entry of it. It checks the term afterwards, because the entry could otherwise be that of a later leader.
func commitIn(inst *instance, term uint64) (Commit, error) {
	index := inst.raft.CommitIndex()
	if leads(inst) != term {
		return Commit{}, ErrNotLeader
	}
	return Commit{Term: term, Index: index}, nil
}

var errCommitRefused = errors.New("the replica does not have the committed entry, or follows another leader")

// LearnCommit waits until this follower has stored a committed entry, and then starts to apply the log up to it. It gives
// Raft an append without entries that the leader could have sent itself, so Raft checks the term and the log as usual.
func (g *Group) LearnCommit(ctx context.Context, leader string, c Commit) error {
	inst := g.instance.Load()
	if inst == nil {
		return errors.Join(ErrClosed, g.failure())
	}
	if inst.raft.CommitIndex() >= c.Index {
		return nil
	}
	if inst.raft.LastIndex() < c.Index {
		if err := g.store.log.received.wait(ctx, c.Index); err != nil {
			return err
		}
	}
	id, addr := g.Leader()
	if id != leader {
		return errCommitRefused
	}
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(addr)}
	r := inst.transport.handle(ctx, &raft.AppendEntriesRequest{
		RPCHeader: header, Term: c.Term, PrevLogEntry: c.Index, PrevLogTerm: c.Term, LeaderCommitIndex: c.Index,
	})
	if r.Error != nil {
		return r.Error
	}
	if !r.Response.(*raft.AppendEntriesResponse).Success {
		return errCommitRefused
	}
	return nil
}
