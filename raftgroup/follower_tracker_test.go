package raftgroup

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The tracker acknowledges only what the follower has acknowledged in this term and still has.
func TestTrackerAnswersOnlyWhatItKnows(t *testing.T) {
	type history struct {
		appended  raft.AppendEntriesRequest
		response  raft.AppendEntriesResponse
		heartbeat heartbeatResponse
	}
	for name, spoil := range map[string]func(*history){
		"":                               func(*history) {},
		"an append of an earlier term":   func(h *history) { h.appended.Term, h.response.Term = 2, 2 },
		"an append of a shorter log":     func(h *history) { h.appended.Entries = nil },
		"a rejected append":              func(h *history) { h.response.Success = false },
		"a response of a newer term":     func(h *history) { h.response.Term = 4 },
		"a rejected heartbeat":           func(h *history) { h.heartbeat.success = false },
		"a heartbeat of another term":    func(h *history) { h.heartbeat.term = 2 },
		"a follower with a shorter log":  func(h *history) { h.heartbeat.last = 5 },
		"a follower with a lower commit": func(h *history) { h.heartbeat.commit = 5 },
	} {
		h := history{
			raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 5, Entries: entries(6, 6)},
			raft.AppendEntriesResponse{Term: 3, Success: true},
			heartbeatResponse{success: true, term: 3, last: 6, commit: 6},
		}
		spoil(&h)
		p := followerTracker{fresh: time.Hour}
		p.recordAppend("b", &h.appended, &h.response, nil)
		p.recordHeartbeat("b", h.heartbeat)
		idle := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 6, PrevLogTerm: 3, LeaderCommitIndex: 6}
		if answered := p.answerLocally("b", &idle, new(raft.AppendEntriesResponse)); answered != (name == "") {
			t.Errorf("after %q, the tracker answers: %t", name, answered)
		}
	}
}

// A coalesced heartbeat carries only a term, so any other request must not be taken for one.
func TestIsHeartbeat(t *testing.T) {
	for i, m := range []raft.AppendEntriesRequest{
		{Term: 3}, {}, {Term: 3, Entries: entries(1, 1)}, {Term: 3, PrevLogEntry: 1}, {Term: 3, PrevLogTerm: 1}, {Term: 3, LeaderCommitIndex: 1},
	} {
		if got := isHeartbeat(&m); got != (i == 0) {
			t.Errorf("%+v: got %t", m, got)
		}
	}
}
