package raftgroup

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// leaderWatcher turns changes of Raft's state into calls of OnLeader and OnFollower.
type leaderWatcher struct {
	group *Group
	// term is the term that OnLeader was called for, or 0 if OnFollower was called since.
	term uint64
}

// run watches until the group stops. Notifications of a change can be lost, except for the last
// one, so run reads Raft's state after each instead of trusting its value.
func (w *leaderWatcher) run() {
	defer w.stepDown()
	for {
		inst := w.group.instance.Load()
		if serves(inst) != w.term {
			w.reportDeposed(inst)
			w.stepDown()
		}
		retry := inst != nil && inst.releaseHold()
		if term := serves(inst); term != 0 && w.term == 0 {
			if w.becomeReady(inst, term) {
				w.term = term
				if f := w.group.cfg.OnLeader; f != nil {
					f(term)
				}
			} else {
				retry = retry || serves(inst) != 0
			}
		}
		if !w.awaitChange(inst, retry) {
			return
		}
	}
}

// reportDeposed calls OnDeposed if the leadership that has ended was taken from this replica.
func (w *leaderWatcher) reportDeposed(inst *instance) {
	g := w.group
	if f := g.host.cfg.OnDeposed; f != nil && inst != nil && w.term > g.yieldedTerm.Load() && newView(g.voters.self, inst.configuration()).self {
		f(g.cfg.ID)
	}
}

// stepDown calls OnFollower if OnLeader was called last.
func (w *leaderWatcher) stepDown() {
	if w.term == 0 {
		return
	}
	w.term = 0
	w.group.ready.Store(0)
	if f := w.group.cfg.OnFollower; f != nil {
		f()
	}
}

// awaitChange waits for a possible change of leadership. It returns false if the group has stopped.
func (w *leaderWatcher) awaitChange(inst *instance, retry bool) bool {
	var changes <-chan bool
	if inst != nil {
		changes = inst.raft.LeaderCh()
	}
	var again <-chan time.Time
	if retry {
		again = time.After(w.group.host.cfg.Timing.ElectionTimeout / 4)
	}
	select {
	case <-changes:
	case <-w.group.changed:
	case <-again:
	case <-w.group.stopped:
		return false
	}
	return true
}

// leads returns the term in which an instance leads, or 0.
func leads(inst *instance) uint64 {
	if inst == nil || inst.raft.State() != raft.Leader {
		return 0
	}
	term := inst.raft.CurrentTerm()
	if inst.raft.State() != raft.Leader {
		return 0
	}
	return term
}

// becomeReady waits until a barrier of the term is applied. It returns false if the term ended
// first or Raft rejected the barrier.
func (w *leaderWatcher) becomeReady(inst *instance, term uint64) bool {
	began := time.Now()
	if err := inst.barrier(); err != nil {
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			inst.refusedByTransfer()
		}
		return false
	}
	if w.group.failure() != nil || serves(inst) != term {
		return false
	}
	inst.refusingSince.Store(nil)
	w.group.voters.reset(inst.configuration)
	w.group.firstCommit.Store(int64(time.Since(began)))
	w.group.ready.Store(term)
	w.group.leaderChanged()
	return true
}
