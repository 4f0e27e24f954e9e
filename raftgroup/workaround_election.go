package raftgroup

import (
	"time"

	"github.com/hashicorp/raft"
)

// Election workarounds.
//
// A hashicorp/raft follower checks for leader silence only after a random one to two heartbeat
// timeouts, and waits as long again if the silence was too short. Until then it knows a leader and
// rejects all candidates, so an election has to wait until a quorum has checked. Here a vote
// request triggers the check at once, and the elector starts the election.
//
// Rejecting candidates while a leader is known only keeps elections rare. These workarounds never
// grant a vote against Raft's rules on terms and logs, and no read depends on them.

// bypassSilentLeader rewrites a vote request so that Raft handles it as if it knew no leader, if
// the leader is down or has been silent for most of a heartbeat timeout.
func (t *transport) bypassSilentLeader(command any) {
	leader, silent := t.state.Silent()
	if m, ok := command.(*raft.RequestPreVoteRequest); ok && leader == "" &&
		t.state.LastPosition().after(logPosition{m.LastLogTerm, m.LastLogIndex}) {
		t.state.CampaignIfDemoted()
	}
	if !silent {
		return
	}
	switch m := command.(type) {
	case *raft.RequestPreVoteRequest:
		// Raft accepts a pre-vote only from the leader it knows, and uses Addr for nothing else.
		m.Addr = t.EncodePeer("", leader)
	case *raft.RequestVoteRequest:
		m.LeadershipTransfer = true
	}
}

// acceptUnknownCandidate rewrites a vote request so that Raft treats a candidate with a longer log
// as a voter. hashicorp/raft rejects candidates that are not voters in its own log, so a lagging
// replica would never elect a new member, which may be the only one that can lead. The Raft
// protocol grants votes regardless of the configuration (Ongaro's thesis, 4.2.3). A removed member
// cannot disrupt the group, because a known leader blocks its requests.
func acceptUnknownCandidate(g replicaState, command any) {
	voter := g.AnyVoter()
	if voter == "" {
		return // Without a configuration, Raft accepts every candidate.
	}
	switch m := command.(type) {
	case *raft.RequestPreVoteRequest:
		if (logPosition{m.LastLogTerm, m.LastLogIndex}).after(g.LastPosition()) {
			m.ID = []byte(voter) // Raft uses ID only for the membership check.
		}
	case *raft.RequestVoteRequest:
		if (logPosition{m.LastLogTerm, m.LastLogIndex}).after(g.LastPosition()) {
			m.ID = nil // Raft skips the membership check for old peers that send no ID.
		}
	}
}

func (w groupState) AnyVoter() raft.ServerID {
	if inst := w.g.instance.Load(); inst != nil {
		for _, s := range inst.configuration().Servers {
			if s.Suffrage == raft.Voter {
				return s.ID
			}
		}
	}
	return ""
}

func (w groupState) Silent() (leader raft.ServerAddress, silent bool) {
	if inst := w.g.instance.Load(); inst != nil {
		leader, silent = silentLeader(inst.raft, w.g.host.cfg.Timing.HeartbeatTimeout)
		return leader, silent || leader != "" && inst.elector.leaderDown()
	}
	return "", false
}

// silentLeader returns the known leader and whether it has been silent for three quarters of
// timeout. It also covers candidates: a hashicorp/raft candidate that receives a snapshot remembers
// the sender as leader indefinitely.
func silentLeader(r *raft.Raft, timeout time.Duration) (leader raft.ServerAddress, silent bool) {
	if r.State() == raft.Leader {
		return "", false
	}
	leader, _ = r.LeaderWithID()
	return leader, leader != "" && time.Since(r.LastContact()) > timeout*3/4
}

// CampaignIfDemoted starts an election if this replica lost its vote through a membership change
// that may be uncommitted. Replicas without that change may need its vote, but cannot get it
// because its log is longer, and hashicorp/raft never lets a non-voter campaign. As in Ongaro's
// thesis (4.2.2), the replica leads without a vote until the change commits and then steps down.
func (w groupState) CampaignIfDemoted() {
	inst := w.g.instance.Load()
	if inst == nil || inst.raft.State() != raft.Follower || newView(w.g.voters.self, inst.configuration()).self {
		return
	}
	if w.g.store.checkNoConfigChangeAfter(max(inst.raft.CommitIndex(), w.g.store.snapshots.index())) == nil {
		return
	}
	_ = inst.transport.enqueue(newInbound(inst.ctx, newTimeoutNow())) // The next vote request retries.
}

// newTimeoutNow returns a request that makes the local Raft campaign without a pre-vote.
func newTimeoutNow() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}
}
