package raftgroup

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower of hashicorp/raft looks after one to two heartbeat timeouts, by chance, whether its leader is silent, and again after as long if
// it was not silent for long enough. Until then it knows a leader and votes for nobody else, so that an election had to wait until a quorum
// had looked. Who is asked for a vote has a reason to look at once.
//
// That a leader is known keeps elections rare, and is for nothing else: no vote is given against Raft's rules on terms and logs, and no read
// rests on it.

// bypassSilentLeader prepares a request for a vote for Raft when this replica follows a leader that has been silent for most of a heartbeat timeout: Raft
// judges it as if it knew no leader. Whose log goes further than the candidate's stands for election itself, as the candidate can't win.
func (t *transport) bypassSilentLeader(command any) {
	leader, silent := t.state.Silent()
	if m, ok := command.(*raft.RequestPreVoteRequest); ok && leader == "" && t.state.LastPosition().after(logPosition{m.LastLogTerm, m.LastLogIndex}) {
		t.state.CampaignIfDemoted()
	}
	if !silent {
		return
	}
	switch m := command.(type) {
	case *raft.RequestPreVoteRequest:
		if t.state.LastPosition().after(logPosition{m.LastLogTerm, m.LastLogIndex}) {
			t.state.CampaignOnTimeout()
			return
		}
		m.Addr = t.EncodePeer("", leader) // Raft lets nobody but the leader ask while it knows one, and looks at this for nothing else
	case *raft.RequestVoteRequest:
		m.LeadershipTransfer = true
	}
}

// acceptUnknownCandidate has Raft judge a candidate whose log goes further than this one's as if it had a vote. Members may have changed there, and hashicorp/raft votes
// for nobody who has no vote by its own log: a replica that is behind would never elect the only one that can lead. Raft's rules have votes given
// without a look at the members (Diego Ongaro's thesis, 4.2.3); who was removed, and does not know it, is kept off by a leader that is known.
func acceptUnknownCandidate(g replicaState, command any) {
	voter := g.AnyVoter()
	if voter == "" {
		return // who knows no members votes for everybody
	}
	switch m := command.(type) {
	case *raft.RequestPreVoteRequest:
		if (logPosition{m.LastLogTerm, m.LastLogIndex}).after(g.LastPosition()) {
			m.ID = []byte(voter) // looked at for nothing else
		}
	case *raft.RequestVoteRequest:
		if (logPosition{m.LastLogTerm, m.LastLogIndex}).after(g.LastPosition()) {
			m.ID = nil // as of an old version, which Raft takes for a voter
		}
	}
}

// Voter is one who has a vote by this replica's log; empty: nobody.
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

// Silent is the leader that this replica knows, and whether nothing was heard from it for most of a heartbeat timeout.
func (w groupState) Silent() (leader raft.ServerAddress, silent bool) {
	if inst := w.g.instance.Load(); inst != nil {
		return silentLeader(inst.raft, w.g.host.cfg.Timing.HeartbeatTimeout)
	}
	return "", false
}

// silentLeader is Silent for a heartbeat timeout. A candidate knows a leader too, and hashicorp/raft has it do so for ever, if that sent it a snapshot
// meanwhile.
func silentLeader(r *raft.Raft, timeout time.Duration) (leader raft.ServerAddress, silent bool) {
	if r.State() == raft.Leader {
		return "", false
	}
	leader, _ = r.LeaderWithID()
	return leader, leader != "" && time.Since(r.LastContact()) > timeout*3/4
}

// Stand has this replica stand for election as soon as its leader has been silent for a heartbeat timeout.
func (w groupState) CampaignOnTimeout() {
	inst := w.g.instance.Load()
	if inst == nil {
		return
	}
	timeout := w.g.host.cfg.Timing.HeartbeatTimeout
	time.AfterFunc(timeout-time.Since(inst.raft.LastContact()), func() {
		if time.Since(inst.raft.LastContact()) >= timeout && inst.raft.State() == raft.Follower {
			inst.campaign()
		}
	})
}

// Succeed has this replica stand for election when it has lost its vote by a change of members that may not be committed. Who lacks that change may need
// this vote and can't get it, as this log goes further; hashicorp/raft has nobody stand who has no vote. It leads without one, as Diego Ongaro's
// thesis has it (4.2.2), until the change is committed, and steps down then.
func (w groupState) CampaignIfDemoted() {
	inst := w.g.instance.Load()
	if inst == nil || inst.raft.State() != raft.Follower || newView(w.g.voters.self, inst.configuration()).self {
		return
	}
	if w.g.store.checkNoConfigChangeAfter(max(inst.raft.CommitIndex(), w.g.store.snapshots.index())) == nil {
		return
	}
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	_ = inst.transport.enqueue(newInbound(inst.ctx, now)) // the next one who asks has it tried again
}
