package fakegroup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

func (r *replica) ReadIndex(ctx context.Context) error { return r.ReadIndexWith(ctx, "", 0) }

func (r *replica) ReadIndexWith(ctx context.Context, voter string, voterTerm uint64) error {
	if err := r.readIndex(ctx, voter, voterTerm); err != nil {
		return err
	}
	if r.f.o.LateReads == 0 || r.f.delay() < r.f.o.Delay/2 {
		return nil
	}
	late, cancel := context.WithTimeout(ctx, r.f.o.LateReads)
	defer cancel()
	_ = r.until(late, func() bool { return r.applying }) // The read is valid however the wait ends.
	r.rest(r.f.delay())
	return nil
}

func (r *replica) readIndex(ctx context.Context, voter string, voterTerm uint64) error {
	_, quorum, _ := r.QuorumWith(voter)
	r.f.mu.Lock()
	term, ready, last := r.believes, r.announced, r.next-1
	if r.l.leader == r {
		last = r.l.last()
	}
	r.f.mu.Unlock()
	switch {
	case r.closed():
		return raftgroup.ErrClosed
	case term == 0:
		return raftgroup.ErrNotLeader
	case ready != term:
		return raftgroup.ErrNotReady
	case quorum && voterTerm == term:
		return r.WaitApplied(ctx, last)
	}
	if !r.rest(r.f.delay()) { // a round trip to the followers
		return raftgroup.ErrClosed
	}
	if r.f.o.LocalReads && r.l.id != fsm.Meta {
		return nil
	}
	r.f.mu.Lock()
	leads := r.l.leader == r && r.l.term == term && r.l.quorum()
	if leads {
		r.l.sendPiggyback()
	}
	r.f.mu.Unlock()
	if !leads {
		return raftgroup.ErrNotLeader
	}
	return r.WaitApplied(ctx, last)
}

func (r *replica) WaitApplied(ctx context.Context, index uint64) error {
	return r.until(ctx, func() bool { return r.next > index })
}

// CommitFor returns no entry, because the followers of this log need no message to learn of a commit.
func (r *replica) CommitFor(string) (raftgroup.Commit, error) {
	return raftgroup.Commit{Term: r.KnownTerm()}, nil
}

func (r *replica) LearnCommit(context.Context, string, raftgroup.Commit) error { return nil }

func (r *replica) ProposalSpacing() time.Duration { return 0 }

func (r *replica) CommittedTerm(context.Context) (uint64, error) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if r.next-1 <= r.l.base {
		return 0, fmt.Errorf("fakegroup: entry %d is not in the log", r.next-1)
	}
	return r.l.at(r.next - 1).term, nil
}

func (r *replica) CommittedMembers(ctx context.Context) (peers []raftgroup.Peer, err error) {
	if err := r.ReadIndex(ctx); err != nil {
		return nil, err
	}
	return r.Status().Peers, nil
}

func (r *replica) QuorumWith(voter string) (term uint64, quorum bool, err error) {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	voters := 0
	for _, p := range r.l.members {
		voters += number(p.Voter)
	}
	p := r.l.member(voter)
	quorum = voters <= 3 && p != nil && p.Voter
	if r.believes == 0 || r.announced != r.believes {
		return 0, false, raftgroup.ErrNotLeader
	}
	return r.believes, quorum, nil
}

func (r *replica) ConfirmsTerm(term uint64) bool {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	return !r.gone && r.filled() && r.l.term <= term
}

func (r *replica) KnownTerm() uint64 {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if r.gone || !r.filled() {
		return 0
	}
	return r.l.term
}

func (r *replica) ConfirmWithout(_ context.Context, voter string) error {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	voters, up := 0, 0
	for _, p := range r.l.members {
		if p.Voter && p.ID != voter {
			voters++
			up += number(r.l.up(p.ID) != nil)
		}
	}
	if r.l.leader != r || up <= voters/2 {
		return raftgroup.ErrNotLeader
	}
	return nil
}

func (r *replica) Leader() (id, addr string) {
	s := r.Status()
	return s.LeaderID, s.LeaderAddr
}

func (r *replica) Status() raftgroup.Status {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	l := r.l
	s := raftgroup.Status{Leader: r.believes != 0, Ready: r.believes != 0 && r.announced == r.believes, Term: l.term, Commit: l.last(), Applied: r.next - 1,
		First: l.base + 1, Last: l.last(), SnapshotIndex: l.base, Peers: slices.Clone(l.members)}
	switch {
	case r.believes != 0:
		s.LeaderID, s.Term = r.node, r.believes
		s.Stored = map[string]uint64{}
		for _, p := range l.members {
			s.Stored[p.ID] = l.last() // All members share the log.
		}
	case l.leader != nil && !r.l.isCut(r.node):
		s.LeaderID = l.leader.node
	}
	if p := l.member(s.LeaderID); p != nil {
		s.LeaderAddr = p.Addr
	}
	return s
}

func (r *replica) Campaign() {
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if r.l.leader == nil {
		r.l.elect(r)
	}
}

func (r *replica) TransferLeadership(ctx context.Context, to string) error {
	if !r.rest(r.f.delay()) {
		return raftgroup.ErrClosed
	}
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	next := r.l.up(to)
	if r.l.leader != r || next == nil || !r.l.fits(next) {
		return raftgroup.ErrNotLeader
	}
	r.l.elect(next)
	return nil
}

// StepDown has no effect. It is needed only after a transfer has waited for a disk, and this group has none.
func (r *replica) StepDown() {}

func (r *replica) AddNonvoter(ctx context.Context, p raftgroup.Peer) error {
	return r.edit(ctx, func(all []raftgroup.Peer) []raftgroup.Peer {
		if i := index(all, p.ID); i >= 0 {
			all[i].Addr = p.Addr
			return all
		}
		p.Voter = false
		return append(all, p)
	})
}

func (r *replica) AddVoter(ctx context.Context, p raftgroup.Peer) error {
	return r.edit(ctx, func(all []raftgroup.Peer) []raftgroup.Peer {
		p.Voter = true
		if i := index(all, p.ID); i >= 0 {
			all[i] = p
			return all
		}
		return append(all, p)
	})
}

func (r *replica) Demote(ctx context.Context, id string) error {
	return r.edit(ctx, func(all []raftgroup.Peer) []raftgroup.Peer {
		if i := index(all, id); i >= 0 {
			all[i].Voter = false
		}
		return all
	})
}

func (r *replica) Remove(ctx context.Context, id string) error {
	return r.edit(ctx, func(all []raftgroup.Peer) []raftgroup.Peer {
		return slices.DeleteFunc(all, func(p raftgroup.Peer) bool { return p.ID == id })
	})
}

func index(all []raftgroup.Peer, id string) int {
	return slices.IndexFunc(all, func(p raftgroup.Peer) bool { return p.ID == id })
}

// edit proposes a configuration change and waits until this replica has applied it.
func (r *replica) edit(ctx context.Context, change func([]raftgroup.Peer) []raftgroup.Peer) error {
	if !r.rest(r.f.delay()) {
		return raftgroup.ErrClosed
	}
	r.f.mu.Lock()
	if r.l.leader != r || !r.l.quorum() {
		r.f.mu.Unlock()
		return errNotLeader
	}
	r.l.members = change(slices.Clone(r.l.members))
	at := r.l.append(nil)
	r.f.mu.Unlock()
	return r.WaitApplied(ctx, at)
}

func (r *replica) Compact() error {
	return fmt.Errorf("%w: this log is kept whole", raftgroup.ErrNothingToCompact)
}

func (r *replica) CompactPast(index uint64) error {
	if at, err := r.cfg.Machine.Durable(); err != nil || at < index {
		return fmt.Errorf("%w: %d of %d is durable: %w", raftgroup.ErrNothingToCompact, at, index, err)
	}
	r.f.mu.Lock()
	defer r.f.mu.Unlock()
	if n := index - r.l.base; index > r.l.base && index < r.next {
		r.l.entries = slices.Clone(r.l.entries[n:])
		r.l.base = index
		r.l.change()
	}
	return nil
}

func number(b bool) int {
	if b {
		return 1
	}
	return 0
}
