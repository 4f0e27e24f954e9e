package raftgroup

import (
	"github.com/hashicorp/raft"
)

// replicaState is what the transport must know of a group to protect it against hashicorp/raft 1.8.0. It is asked by any goroutine, until
// the transport is closed, and must not wait.
type replicaState interface {
	// Applied is the index up to which entries are applied in the state machine. It must not count what has to be installed anew.
	Applied() uint64
	// FirstIndex of the log, 0 when it is empty.
	FirstIndex() uint64
	// EntryTerm is the term of an entry that is in the log, or of the snapshot marker.
	EntryTerm(index uint64) (term uint64, ok bool)
	// Commit is the commit index that the replica knows.
	Commit() uint64
	// Hold keeps the replica from entering a newer term until release is called, which must be soon. Not ok: it does not follow, or knows
	// no term as high as this one.
	HoldTerm(term uint64) (release func(), ok bool)
	// Refuses tells that this replica must take part in no elections at present.
	Abstains() bool
	// Had tells where a log ended that was given up here, as that of a replica before this one; the zero place: there was none.
	DiscardedEnd() logPosition
	// Filled tells whether there is a state to which entries can be applied.
	Initialized() bool
	// Silent, End, Stand, Succeed and Voter are for elections, see election.go.
	Silent() (leader raft.ServerAddress, silent bool)
	LastPosition() logPosition
	CampaignOnTimeout()
	CampaignIfDemoted()
	AnyVoter() raft.ServerID
}

// groupState is what the transport asks before Raft sees a message.
type groupState struct{ g *Group }

// Applied is what Raft has handed to the state machine: all of it is committed, and the log or the marker has it.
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

// Hold is not ok either while a newer term is in the log, and Raft does not go by it yet.
func (w groupState) HoldTerm(term uint64) (release func(), ok bool) {
	inst, l := w.g.instance.Load(), w.g.store.log
	if inst == nil || !l.termMu.TryRLock() {
		return nil, false
	}
	now := inst.raft.CurrentTerm()
	if stored, err := l.currentTerm(); err != nil || stored != now || term > now || inst.raft.State() != raft.Follower {
		l.termMu.RUnlock()
		return nil, false
	}
	return l.termMu.RUnlock, true
}

func (w groupState) DiscardedEnd() logPosition { return *w.g.store.discardedEnd.Load() }

func (w groupState) Abstains() bool {
	return w.g.abstaining.Load() || !w.Initialized() || w.g.store.blank()
}

func (w groupState) Initialized() bool { return w.g.cfg.Filled == nil || w.g.cfg.Filled() }
