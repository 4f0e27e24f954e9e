package raftgroup

import (
	"github.com/hashicorp/raft"
)

// replicaState is what the transport must know about a replica to apply the workarounds for
// hashicorp/raft. Any goroutine may call it until the transport is closed. No method may block,
// unless it says so.
type replicaState interface {
	// Applied returns the applied index. It must not count state that has to be installed again.
	Applied() uint64
	// FirstIndex returns the first index of the log, or 0 if it is empty.
	FirstIndex() uint64
	// EntryTerm returns the term of a log entry or of the snapshot's last entry.
	EntryTerm(index uint64) (term uint64, ok bool)
	// Commit returns the commit index that the replica knows.
	Commit() uint64
	// Term returns the current term.
	Term() uint64
	// HoldTerm keeps the replica from entering a newer term until release is called, which must be
	// soon. It fails if the replica is not a follower or its term is below term.
	HoldTerm(term uint64) (release func(), ok bool)
	// Abstains reports whether the replica must stay out of elections for now.
	Abstains() bool
	// DiscardedEnd returns the end of the longest log discarded here, or the zero position.
	DiscardedEnd() logPosition
	// Initialized reports whether there is state that entries can be applied to.
	Initialized() bool
	// Leads reports whether Raft is in the leader state.
	Leads() bool
	// CheckLeader returns an error if Raft must not see the request that makes a claim. It blocks only to
	// record a divergence.
	CheckLeader(leaderClaim) error
	// The remaining methods serve workaround_election.go.
	//
	// Silent returns the known leader and whether it is down or has been silent for most of a
	// heartbeat timeout. AnyVoter returns a voter of the local configuration, or the empty id.
	Silent() (leader raft.ServerAddress, silent bool)
	LastPosition() logPosition
	CampaignIfDemoted()
	AnyVoter() raft.ServerID
}

// groupState implements replicaState for a Group.
type groupState struct{ g *Group }

// Applied returns the index that Raft has passed to the state machine. Everything up to it is
// committed and is in the log or the snapshot.
func (w groupState) Applied() uint64 {
	if inst := w.g.instance.Load(); inst != nil {
		return inst.raft.AppliedIndex()
	}
	return w.g.store.snapshots.index()
}

func (w groupState) FirstIndex() uint64 {
	first, _ := w.g.store.log.FirstIndex()
	return first
}

func (w groupState) EntryTerm(index uint64) (uint64, bool) { return w.g.store.entryTerm(index) }

func (w groupState) LastPosition() logPosition { return w.g.store.lastPosition() }

func (w groupState) Commit() uint64 {
	if inst := w.g.instance.Load(); inst != nil {
		return inst.raft.CommitIndex()
	}
	return 0
}

func (w groupState) Term() uint64 { return w.g.Term() }

// HoldTerm also fails while a newer term is stored but Raft has not adopted it yet.
func (w groupState) HoldTerm(term uint64) (release func(), ok bool) {
	inst, votes := w.g.instance.Load(), w.g.store.votes
	if inst == nil || !votes.termMu.TryRLock() {
		return nil, false
	}
	now := inst.raft.CurrentTerm()
	stored, err := votes.currentTerm()
	adopted := err == nil && stored == now
	if !adopted || term > now || inst.raft.State() != raft.Follower {
		votes.termMu.RUnlock()
		return nil, false
	}
	return votes.termMu.RUnlock, true
}

func (w groupState) DiscardedEnd() logPosition { return *w.g.store.discardedEnd.Load() }

func (w groupState) Abstains() bool {
	return w.g.abstaining.Load() || !w.Initialized() || w.g.store.blank()
}

func (w groupState) Initialized() bool { return w.g.cfg.Initialized == nil || w.g.cfg.Initialized() }

func (w groupState) Leads() bool { return leads(w.g.instance.Load()) != 0 }

// CheckLeader accepts any claim while the replica has no state that could differ from the leader's.
func (w groupState) CheckLeader(claim leaderClaim) error {
	if !w.Initialized() {
		return nil
	}
	return w.g.checkLeader(claim, w.Applied())
}
