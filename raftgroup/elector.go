package raftgroup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// elector starts an election as soon as a follower's leader is gone: when the leader's process has
// ended, or after exactly one heartbeat timeout of silence. hashicorp/raft takes one to three
// timeouts, and its public API cannot start a pre-vote earlier. The elector therefore runs the
// pre-vote itself, and passes Raft a TimeoutNow request if a quorum grants it. A voter that still
// hears the leader refuses, so one follower cannot depose a healthy leader.
//
// A split vote would cost an election timeout. Four rules avoid it:
//
//  1. The followers start one after another, in the order of their priority.
//  2. A follower that grants a pre-vote postpones its own campaign.
//  3. A follower that campaigns refuses the pre-votes of its rivals. Until it has won its own
//     pre-vote, it gives way to a rival with a longer log, or with the same log and priority.
//  4. A replica that has just voted refuses pre-votes while it knows no leader. Those that have
//     queued behind the sync of its vote would otherwise depose the winner.
//
// The elector affects only when an election starts. Raft decides the election by its usual rules,
// and its own timers remain as the fallback.
type elector struct {
	inst    *instance
	timeout time.Duration // Timing.HeartbeatTimeout
	wake    chan struct{}
	// downTerm is the term whose leader was reported down and has sent nothing since, or 0.
	downTerm atomic.Uint64
	// announced is the newest leader that has sent a request for a term that Raft had not stored yet, or nil.
	announced atomic.Pointer[announcedLeader]

	mu sync.Mutex
	// polling is set while this replica's pre-vote is in flight.
	polling bool
	// wonUntil and yieldUntil end the periods after a won pre-vote and after a granted one.
	wonUntil, yieldUntil time.Time
}

const (
	// electionStagger separates the campaigns of two followers of a group.
	electionStagger = 20 * time.Millisecond
	// firstGroupLead is the head start of group 0, on which the node's other groups depend.
	firstGroupLead = 2 * time.Millisecond
	// preVoteRetry is the first pause after a refused pre-vote. The other followers may learn a
	// moment later that the leader is down.
	preVoteRetry = 4 * time.Millisecond
)

func newElector(inst *instance) *elector {
	return &elector{inst: inst, timeout: inst.group.host.cfg.Timing.HeartbeatTimeout, wake: make(chan struct{}, 1)}
}

// peerDown records that the process at addr has ended, if it is the leader.
func (e *elector) peerDown(addr raft.ServerAddress) {
	term := e.inst.raft.CurrentTerm()
	if leader, _ := e.inst.raft.LeaderWithID(); leader == addr && e.downTerm.Swap(term) != term {
		notify.Send(e.wake)
		e.inst.group.leaderChanged()
	}
}

// announcedLeader is the leader of a term. Raft accepts it only after storing the term. With a slow or hung
// disk, the node would send its clients' requests to the previous leader until then.
type announcedLeader struct {
	term     uint64
	id, addr string
}

// heard records a request from a leader.
func (e *elector) heard(m *raft.AppendEntriesRequest) {
	if e.downTerm.Load() == m.Term && e.downTerm.CompareAndSwap(m.Term, 0) {
		e.inst.group.leaderChanged()
	}
	known := e.announced.Load()
	if m.Term <= e.inst.raft.CurrentTerm() || known != nil && m.Term <= known.term {
		return
	}
	if e.announced.CompareAndSwap(known, &announcedLeader{m.Term, string(m.ID), string(m.Addr)}) {
		e.inst.group.leaderChanged()
	}
}

// leaderDown reports whether the leader of the current term was reported down.
func (e *elector) leaderDown() bool {
	term := e.downTerm.Load()
	return term != 0 && term == e.inst.raft.CurrentTerm()
}

// untilGone returns the known leader and the time until it counts as gone, which is not positive if
// it does. Unless this replica follows a leader, it returns the time until the next check.
func (e *elector) untilGone() (leader raft.ServerAddress, left time.Duration) {
	leader, _ = e.inst.raft.LeaderWithID()
	switch {
	case leader == "" || e.inst.raft.State() != raft.Follower:
		return "", e.timeout
	case e.leaderDown():
		return leader, 0
	}
	return leader, e.timeout - time.Since(e.inst.raft.LastContact())
}

// run campaigns whenever the leader is gone, until the instance stops.
func (e *elector) run() {
	timer := time.NewTimer(e.timeout)
	defer timer.Stop()
	// retry is the pause after the next failed campaign, or 0 before this replica's delay.
	var retry time.Duration
	for {
		select {
		case <-timer.C:
		case <-e.wake:
		case <-e.inst.ctx.Done():
			return
		}
		leader, wait := e.untilGone()
		switch {
		case wait > 0:
			retry = 0
		case retry == 0:
			wait, retry = e.delay(leader), preVoteRetry
		default:
			e.campaign(leader)
			wait, retry = retry, min(2*retry, e.timeout/8)
		}
		timer.Reset(wait)
	}
}

// delay returns how long this replica lets other followers and groups go first.
func (e *elector) delay(leader raft.ServerAddress) (wait time.Duration) {
	g := e.inst.group
	if g.cfg.ID != 0 {
		wait = firstGroupLead
	}
	for _, s := range e.inst.configuration().Servers {
		if s.Suffrage == raft.Voter && s.Address != leader && precedes(g.cfg.ID, s.ID, g.voters.self) {
			wait += electionStagger
		}
	}
	return wait
}

// precedes reports whether voter a has priority over voter b. The order differs between groups,
// which spreads the new leaders over the nodes. Groups 0 and 1 share one order, because a cluster
// with one partition is fastest when one node leads both.
func precedes(group uint32, a, b raft.ServerID) bool {
	hash := func(id raft.ServerID) []byte {
		sum := sha256.Sum256(binary.LittleEndian.AppendUint32([]byte(id), group/2))
		return sum[:]
	}
	return bytes.Compare(hash(a), hash(b)) < 0
}

// campaignRequest makes Raft start an election for the term after term. It passes through the
// inbound queue, which orders it with the requests of rivals.
type campaignRequest struct{ term uint64 }

// campaign runs a pre-vote, and starts an election if it succeeds.
func (e *elector) campaign(leader raft.ServerAddress) {
	g, t := e.inst.group, e.inst.transport
	v := newView(g.voters.self, e.inst.configuration())
	if !v.self || g.mustNotCampaign() || !e.beginPoll() {
		return
	}
	defer e.endPoll()
	term := e.inst.raft.CurrentTerm()
	if e.poll(v, leader, term+1) {
		t.handle(t.ctx, campaignRequest{term})
	}
}

func (e *elector) beginPoll() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.polling = !time.Now().Before(e.yieldUntil)
	return e.polling
}

func (e *elector) endPoll() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.polling = false
}

// poll reports whether a quorum without the leader grants this replica a pre-vote for a term.
func (e *elector) poll(v *view, leader raft.ServerAddress, term uint64) bool {
	t := e.inst.transport
	last := t.state.LastPosition()
	req := &raft.RequestPreVoteRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(e.inst.group.voters.self), Addr: []byte(t.LocalAddr()),
		Term: term, LastLogTerm: last.term, LastLogIndex: last.index,
	}
	if abstains(t.state, req) {
		return false
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(t.ctx, e.timeout/2)
	defer cancel()
	grants, open, need := make(chan bool, len(v.others)), 0, v.quorum-1
	for _, addr := range v.others {
		if to := raft.ServerAddress(addr); to != leader {
			open++
			calls.Go(func() {
				var resp raft.RequestPreVoteResponse
				grants <- t.call(ctx, kindPreVote, to, req, &resp, 0) == nil && resp.Granted
			})
		}
	}
	for ; need > 0 && open >= need; open-- {
		if <-grants {
			need--
		}
	}
	return need == 0
}

// confirm reports whether the election that follows a won pre-vote should still start.
func (e *elector) confirm(req campaignRequest) bool {
	_, left := e.untilGone()
	e.mu.Lock()
	defer e.mu.Unlock()
	if left > 0 || e.inst.raft.CurrentTerm() != req.term || time.Now().Before(e.yieldUntil) {
		return false
	}
	e.wonUntil = time.Now().Add(e.timeout / 4)
	return true
}

// justVoted reports whether the election of this replica's last vote needs more time, if the other
// voters' disks are like its own. Their writes may first have to wait for a sync in progress.
func (e *elector) justVoted() bool {
	v := e.inst.group.store.votes.lastVote.Load()
	return v != nil && time.Since(v.cast) < e.timeout/4+2*min(v.took, e.timeout)
}

// grant reports whether this replica grants a pre-vote that Raft would grant, and postpones its own
// campaign if so. One lock covers both steps, or two rivals could each give way to the other.
func (e *elector) grant(m *raft.RequestPreVoteRequest) bool {
	g := e.inst.group
	if leader, _ := e.inst.raft.LeaderWithID(); leader == "" && e.justVoted() {
		return false
	}
	sameLog := g.store.lastPosition() == logPosition{m.LastLogTerm, m.LastLogIndex}
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if now.Before(e.wonUntil) || e.polling && sameLog && precedes(g.cfg.ID, g.voters.self, raft.ServerID(m.ID)) {
		return false
	}
	e.yieldUntil = now.Add(e.timeout / 4)
	return true
}
