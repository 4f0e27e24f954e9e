package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// followerTracker is what a leader's transport knows of the logs of its followers, from what they answered. An idle leader sends each
// follower, again and again, a request that can change nothing: its log ends where the leader's does, and it knows the commit
// index. Such a request is answered here (idle), so that idle groups cost heartbeats only.
//
// What makes that right: a follower that has once acknowledged, in this term, that its log is the leader's up to match keeps it so
// for the term, as only the leader could make it drop entries. That it still has them, and which commit index it knows, is in the answers to
// heartbeats; one that was started again, and has to be told the commit index anew, says so there. No answer is made up when the
// latest heartbeat was answered longer than fresh ago, so that a leader without followers steps down, if later by that much. No
// read rests on when it does.
type followerTracker struct {
	fresh time.Duration

	mu sync.Mutex
	by map[raft.ServerAddress]*followerLog
}

type followerLog struct {
	term, match uint64            // in this term it has acknowledged the log up to match
	heartbeat   heartbeatResponse // to the latest heartbeat
	at          time.Time         // when that came
	next        chan struct{}     // closed when the next one comes; nil: nobody waits for it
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

// recordHeartbeat notes the answer to a heartbeat.
func (p *followerTracker) recordHeartbeat(addr raft.ServerAddress, a heartbeatResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	l.heartbeat, l.at = a, time.Now()
}

// markReachable notes that a heartbeat was answered, whatever by.
func (p *followerTracker) markReachable(addr raft.ServerAddress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.of(addr); l.next != nil {
		close(l.next)
		l.next = nil
	}
}

// nextHeartbeat is closed when a follower answers a heartbeat.
func (p *followerTracker) nextHeartbeat(addr raft.ServerAddress) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	if l.next == nil {
		l.next = make(chan struct{})
	}
	return l.next
}

// recordAppend notes what a follower answered to a request with entries, or with none. An error leaves nothing known. It tells whether anything
// was known before.
func (p *followerTracker) recordAppend(addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) (before bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	before = l.term != 0
	if err != nil || !resp.Success || resp.Term != req.Term {
		l.term, l.match = 0, 0
		return before
	}
	l.term, l.match = req.Term, req.PrevLogEntry+uint64(len(req.Entries))
	return before
}

// answerLocally answers a request that can change nothing. False: it is to be sent.
func (p *followerTracker) answerLocally(addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	if len(req.Entries) > 0 || req.PrevLogEntry == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.of(addr)
	known := l.term == req.Term && l.match == req.PrevLogEntry
	same := l.heartbeat.success && l.heartbeat.term == req.Term && l.heartbeat.last == req.PrevLogEntry && l.heartbeat.commit >= req.LeaderCommitIndex
	if !known || !same || time.Since(l.at) > p.fresh {
		return false
	}
	resp.Term, resp.LastLog, resp.Success = req.Term, l.heartbeat.last, true
	return true
}
