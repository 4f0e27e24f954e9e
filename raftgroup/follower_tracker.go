package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// followerTracker records what a leader's transport knows about its followers' logs. An idle Raft
// leader keeps sending requests that change nothing, because the follower already has the whole log
// and the commit index. The tracker answers those locally, so an idle group costs only heartbeats.
//
// This is safe because a follower that has acknowledged the log up to match in this term keeps it
// for the term: only the leader could make it drop entries. Heartbeat responses show that it still
// has them and which commit index it knows, so a restarted follower is told the commit index again.
// The tracker answers only while the last heartbeat response is at most fresh old. A leader without
// followers therefore still steps down, at most that much later. No read depends on when it does.
type followerTracker struct {
	fresh time.Duration

	mu sync.Mutex
	by map[raft.ServerAddress]*followerLog
}

type followerLog struct {
	// The follower has acknowledged the log up to match in term.
	term, match uint64
	// stored is like term and match, but a failed request does not reset it.
	stored storedIndex
	pace   appendPace
	// acknowledged reveals lost entries; see lost_entries.go.
	acknowledged acknowledgement
	// heartbeat is the latest heartbeat response, and at is its arrival time.
	heartbeat heartbeatResponse
	at        time.Time
	// reachable is notified by each heartbeat response.
	reachable notify.Broadcast
}

// appendPace describes a follower's last append with entries.
type appendPace struct {
	term   uint64
	failed bool
	// took is its duration. It is 0 after a single failure, which may have been a lost message.
	took time.Duration
}

// storedIndex is the end of a follower's log, as far as the leader of a term knows.
type storedIndex struct {
	term, index uint64
	// advanced is when index last rose. It is zero if index is an assumption.
	advanced time.Time
}

func (s *storedIndex) assumed() bool { return s.advanced.IsZero() }

func (s *storedIndex) record(term, index uint64) {
	if term != s.term || index > s.index || s.assumed() {
		*s = storedIndex{term: term, index: index, advanced: time.Now()}
	}
}

func (p *followerTracker) of(addr raft.ServerAddress) *followerLog {
	if p.by == nil {
		p.by = map[raft.ServerAddress]*followerLog{}
	}
	if p.by[addr] == nil {
		p.by[addr] = &followerLog{}
	}
	return p.by[addr]
}

func (p *followerTracker) recordHeartbeat(addr raft.ServerAddress, a heartbeatResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	l.heartbeat, l.at = a, time.Now()
}

// markReachable wakes the goroutines that wait in nextHeartbeat.
func (p *followerTracker) markReachable(addr raft.ServerAddress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.of(addr).reachable.Notify()
}

// nextHeartbeat returns a channel that is closed when the follower next responds to a heartbeat.
func (p *followerTracker) nextHeartbeat(addr raft.ServerAddress) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.of(addr).reachable.Next()
}

// recordAppend records the response to an AppendEntries request. A failure resets the follower's
// state. It reports whether the previous request had succeeded.
func (p *followerTracker) recordAppend(
	addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error,
) (before bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	before = l.term != 0
	if err != nil || !resp.Success || resp.Term != req.Term {
		l.term, l.match = 0, 0
		return before
	}
	l.term, l.match = req.Term, req.PrevLogEntry+uint64(len(req.Entries))
	l.stored.record(l.term, l.match)
	return before
}

func (p *followerTracker) recordAppendTime(addr raft.ServerAddress, term uint64, took time.Duration, failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	if failedBefore := l.pace.term == term && l.pace.failed; failed && !failedBefore {
		took = 0
	}
	l.pace = appendPace{term: term, failed: failed, took: took}
}

// appendTime returns appendPace.took, or 0 for the first append of a term.
func (p *followerTracker) appendTime(addr raft.ServerAddress, term uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pace := p.of(addr).pace; pace.term == term {
		return pace.took
	}
	return 0
}

// storeTime returns how long the last append of a term has taken, or 0 if it has failed.
func (p *followerTracker) storeTime(addr raft.ServerAddress, term uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pace := p.of(addr).pace; pace.term == term && !pace.failed {
		return pace.took
	}
	return 0
}

// beginSnapshot records that a follower needs a snapshot, so it may no longer have what it has acknowledged.
func (p *followerTracker) beginSnapshot(addr raft.ServerAddress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.of(addr).stored.advanced = time.Time{}
}

// recordSnapshot records that a follower has installed a snapshot.
func (p *followerTracker) recordSnapshot(addr raft.ServerAddress, req *raft.InstallSnapshotRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.of(addr).stored.record(req.Term, req.LastLogIndex)
}

// storedBy returns the end of a follower's log. If the follower has acknowledged nothing in the term,
// the first call assumes that it needs the leader's whole log, which begins at first.
func (p *followerTracker) storedBy(addr raft.ServerAddress, term, first uint64) storedIndex {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	if l.stored.term < term {
		l.stored = storedIndex{term: term, index: max(first, 1) - 1}
	}
	return l.stored
}

// matched returns the index up to which a follower has acknowledged the log in a term, or 0 if that
// is unknown.
func (p *followerTracker) matched(addr raft.ServerAddress, term uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.of(addr); l.term == term {
		return l.match
	}
	return 0
}

// answerLocally fills in resp if the request would change nothing. It returns false if the request
// must be sent.
func (p *followerTracker) answerLocally(addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	if len(req.Entries) > 0 || req.PrevLogEntry == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	known := l.term == req.Term && l.match == req.PrevLogEntry
	same := l.heartbeat.success && l.heartbeat.term == req.Term &&
		l.heartbeat.last == req.PrevLogEntry && l.heartbeat.commit >= req.LeaderCommitIndex
	if !known || !same || time.Since(l.at) > p.fresh {
		return false
	}
	resp.Term, resp.LastLog, resp.Success = req.Term, l.heartbeat.last, true
	return true
}
