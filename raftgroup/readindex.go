package raftgroup

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// errNoQuorum means that too few voters confirmed the term. It wraps ErrNotLeader.
var errNoQuorum = fmt.Errorf("%w: no quorum confirmed the term", ErrNotLeader)

// ReadIndex returns once the state machine has applied everything committed before the call, so
// that a following read is linearizable. It fails with ErrNotLeader, ErrNotReady, ErrFailed,
// ErrClosed or the error of ctx. The caller may then retry here or at another replica.
func (g *Group) ReadIndex(ctx context.Context) error { return g.ReadIndexWith(ctx, "", 0) }

// ReadIndexWith is ReadIndex for a read that is used only if ConfirmsTerm(voterTerm) succeeds at voter
// afterwards. It sends no message if this replica leads in that term and forms a quorum with voter.
func (g *Group) ReadIndexWith(ctx context.Context, voter string, voterTerm uint64) error {
	inst, term, err := g.leading()
	if err != nil {
		return err
	}
	index := inst.raft.CommitIndex()
	if voterTerm != term {
		voter = ""
	}
	if err := g.confirm(ctx, inst, term, voter); err != nil {
		return err
	}
	return g.store.progress.wait(ctx, index)
}

// WaitApplied waits until the state machine has applied the command at index.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	return g.store.progress.wait(ctx, index)
}

// QuorumWith lets another voter complete a leadership check without a further message. It returns
// the term in which this replica believes it leads, and whether it forms a quorum together with
// voter. If it does, and ConfirmsTerm succeeds at that voter afterwards, no newer leader was
// elected before the call. The errors are those of ReadIndex.
func (g *Group) QuorumWith(voter string) (term uint64, quorum bool, err error) {
	v := g.voters.load()
	_, term, err = g.leading()
	return term, v.quorumWith(voter), err
}

// leading returns the term in which this replica believes it leads and is ready.
func (g *Group) leading() (*instance, uint64, error) {
	inst, term := g.instance.Load(), g.ready.Load()
	switch {
	case g.failure() != nil:
		return nil, 0, g.failure()
	case inst == nil || inst.raft.State() != raft.Leader:
		return nil, 0, ErrNotLeader
	case term == 0 || inst.raft.CurrentTerm() != term:
		return nil, 0, ErrNotReady
	}
	return inst, term, nil
}

// confirm returns nil if a quorum of voters knew no newer term at some time after the call began.
// The caller must read the commit index first. A newer leader that committed anything before the
// call would be known to one of those voters. later is a voter that confirms after the call, or "".
func (g *Group) confirm(ctx context.Context, inst *instance, term uint64, later string) error {
	v := g.voters.load()
	if v.self && (inst.raft.State() != raft.Leader || inst.raft.CurrentTerm() != term) {
		return ErrNotLeader
	}
	need := v.othersNeeded()
	if need == 0 || v.quorumWith(later) {
		return nil
	}
	return g.confirmWith(ctx, v.others, termQuery{Group: g.cfg.ID, Term: term}, need)
}

// confirmWith probes only as many voters as it needs, and the rest only if one of those is slow or
// does not confirm.
func (g *Group) confirmWith(ctx context.Context, others []string, q termQuery, need int) error {
	results := make(chan probeResult, 2*len(others))
	open := len(others) // voters that have not answered
	count := func(r probeResult) {
		if r != probeLate {
			open--
		}
		if r == probeConfirmed {
			need--
		}
	}
	rest := g.host.reads.askPrompt(others, need, q, results)
	for need > 0 && len(rest) > 0 {
		r := <-results // It arrives within promptTime.
		count(r)
		if r != probeConfirmed {
			g.host.reads.askAll(rest, q, results)
			break
		}
	}
	for need > 0 {
		if open < need {
			return errNoQuorum
		}
		select {
		case r := <-results:
			count(r)
		case <-ctx.Done():
			return ctx.Err()
		case <-g.stopped:
			return ErrClosed
		}
	}
	return nil
}

// ConfirmsTerm reports whether this replica knows no term newer than term and has not voted in one.
func (g *Group) ConfirmsTerm(term uint64) bool {
	known := g.KnownTerm()
	return known > 0 && known <= term
}

// KnownTerm returns the lowest term that this replica confirms. It confirms none, and returns 0, while
// it restarts, replaces its state, has failed or has not heard from its group yet.
func (g *Group) KnownTerm() uint64 {
	inst := g.instance.Load()
	if inst == nil || g.abstaining.Load() || g.failure() != nil {
		return 0
	}
	return inst.raft.CurrentTerm()
}
