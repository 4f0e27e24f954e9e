package raftgroup

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A hashicorp/raft candidate abandons its election after one to two election timeouts, and ignores
// the votes that arrive later. If the voters' disks need longer, no election ever ends.
//
// A new election is only useful once a quorum has responded to the current one. Until then the
// candidate keeps restarting its timer, and repeats its requests in case one was lost. It waits for
// the remaining voters only if its own vote was slow (elector.justVoted), so with fast disks a frozen
// voter does not prolong a split vote. Both rules look only at the current election, so a slow
// period has no lasting effect. Timers do not affect safety.

const (
	// voteWaitMax limits the wait for a quorum of responses, in election timeouts.
	voteWaitMax = 8
	// timerStartMax is the time that Raft gets to start an election after it has won the pre-vote.
	timerStartMax = 20 * time.Millisecond
	// reloadPause lets Raft read a new timeout before it gets a response. It would otherwise take the two in random order.
	reloadPause = 100 * time.Microsecond
)

// ballot counts the responses to the vote requests of this replica's latest election.
type ballot struct {
	mu        sync.Mutex
	term      uint64
	responses int
}

// add records a response to a request of the term.
func (b *ballot) add(term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term > b.term {
		b.term = term
		b.responses = 0
	}
	if term == b.term {
		b.responses++
	}
}

// count returns the number of responses in a term.
func (b *ballot) count(term uint64) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term != b.term {
		return 0
	}
	return b.responses
}

// RequestVote requests a vote, and keeps the election open until a quorum has responded.
func (t *groupTransport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	e := t.elector.Load()
	if e == nil || abstains(t.state, req) {
		return t.transport.RequestVote(id, to, req, resp)
	}
	timeout := t.g.host.cfg.Timing.ElectionTimeout
	limit := max(voteWaitMax*timeout, callTimeout)
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(t.ctx, limit)
	defer cancel()
	responses := make(chan raft.RequestVoteResponse)
	ask := func() {
		var r raft.RequestVoteResponse
		if t.call(ctx, kindVote, to, req, &r, limit) != nil {
			return
		}
		select {
		case responses <- r:
		case <-ctx.Done():
		}
	}
	calls.Go(ask)
	for {
		select {
		case *resp = <-responses:
			t.ballot.add(req.Term)
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(timeout / 2):
		}
		if t.awaitsVotes(e.inst, req.Term) {
			e.inst.restartElectionTimer(0)
			calls.Go(ask)
		}
	}
}

// awaitsVotes reports whether the replica is a candidate in the term, knows no winner, and should wait for more responses.
func (t *groupTransport) awaitsVotes(inst *instance, term uint64) bool {
	leader, _ := inst.raft.LeaderWithID()
	campaigns := leader == "" && inst.raft.State() == raft.Candidate && inst.raft.CurrentTerm() == term
	lacksQuorum := t.ballot.count(term) < t.g.voters.load().othersNeeded()
	return campaigns && (lacksQuorum || inst.elector.justVoted())
}

// RequestPreVote extends the election timeout for a moment after a grant. A candidate that has won
// the pre-vote starts its timer before it stores its own vote. Raft sees the end of the extension
// only after that write, and then restarts the timer.
func (t *groupTransport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	err := t.transport.RequestPreVote(id, to, req, resp)
	if e := t.elector.Load(); err == nil && resp.Granted && e != nil {
		e.inst.restartElectionTimer(voteWaitMax * t.g.host.cfg.Timing.ElectionTimeout)
		time.AfterFunc(timerStartMax, func() { e.inst.restartElectionTimer(0) })
		time.Sleep(reloadPause)
	}
	return err
}

// restartElectionTimer sets Raft's election timeout to the configured one plus extra. A candidate
// restarts its timer with it.
func (i *instance) restartElectionTimer(extra time.Duration) {
	i.setElectionTimeout(extra)
	if i.raft.State() == raft.Candidate {
		i.checkTimers()
	}
}

// setElectionTimeout sets Raft's election timeout to the configured one plus extra, unless the replica is held.
func (i *instance) setElectionTimeout(extra time.Duration) {
	i.reloading.Lock()
	defer i.reloading.Unlock()
	c := i.raft.ReloadableConfig()
	if c.HeartbeatTimeout == heldFor {
		return
	}
	i.reloads++ // A candidate restarts its timer only if the timeout has changed, if only by a nanosecond.
	c.ElectionTimeout = i.group.host.cfg.Timing.ElectionTimeout + extra + time.Duration(i.reloads)
	_ = i.raft.ReloadConfig(c)
}
