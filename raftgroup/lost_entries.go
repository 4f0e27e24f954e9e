package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"
)

// Lost entries. Each response to an append or a heartbeat has the follower's last index. If that is below an index which
// the follower had acknowledged in the same term before the request was sent, the follower has lost durable entries. Raft
// sends them again without a message, so the leader warns.
//
// A healthy follower's log shrinks in two cases, and the leader forgets the acknowledgement before it can see either:
//
//   - A replica that was destroyed and recreated has left the group, and reports an empty log.
//   - A replica that has discarded its state rejects an append before it gets the snapshot that replaces its log.

// acknowledgement is the highest index that a follower has acknowledged in a term, or 0.
type acknowledgement struct {
	term, index uint64
	// generation rises when the acknowledgement is forgotten. Responses to earlier requests are then ignored.
	generation uint64
}

func (a *acknowledgement) forget() { *a = acknowledgement{term: a.term, generation: a.generation + 1} }

// acknowledged returns a follower's acknowledgement. The caller sends a request afterwards, and passes both to checkResponse.
func (p *followerTracker) acknowledged(addr raft.ServerAddress) acknowledgement {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of(addr).acknowledged
}

// forgetAcknowledged is called when a follower leaves or joins the group.
func (p *followerTracker) forgetAcknowledged(addr raft.ServerAddress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.of(addr).acknowledged.forget()
}

// checkResponse records what a response acknowledges, and reports whether the follower has lost entries since before.
func (p *followerTracker) checkResponse(
	addr raft.ServerAddress, before acknowledgement, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (lost bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := &p.of(addr).acknowledged
	if resp.Term != req.Term || req.Term < now.term || before.generation != now.generation {
		return false
	}
	if req.Term > now.term {
		now.term, now.index = req.Term, 0
	}
	shrunk := before.term == req.Term && resp.LastLog < before.index
	if shrunk || !resp.Success {
		now.forget()
	} else {
		now.index = max(now.index, lastOf(req).index)
	}
	return shrunk && resp.LastLog > 0
}

// checkFollower warns if a response shows that the follower has lost entries.
func (t *transport) checkFollower(to raft.ServerAddress, before acknowledgement, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if t.followers.checkResponse(to, before, req, resp) {
		t.mux.losses.warn(t.group, to, before.index, resp.LastLog)
	}
}

// lossWarnings logs one warning per minute and follower, because a node loses the entries of all its groups together.
type lossWarnings struct {
	logger zerolog.Logger
	limits sync.Map // from raft.ServerAddress to *rate.Sometimes
}

func (w *lossWarnings) warn(group uint32, follower raft.ServerAddress, acknowledged, last uint64) {
	limit, _ := w.limits.LoadOrStore(follower, &rate.Sometimes{Interval: time.Minute})
	limit.(*rate.Sometimes).Do(func() {
		w.logger.Warn().Uint32("group", group).Str("follower", string(follower)).Uint64("acknowledged", acknowledged).Uint64("last", last).
			Msg("a follower has lost log entries that it had acknowledged; its disk ignores syncs, or it was started on a copy of its data; " +
				`see "A follower has lost entries" in docs/operations/runbook.md`)
	})
}
