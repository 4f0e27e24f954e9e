package raftgroup

import (
	"time"

	"github.com/hashicorp/raft"
)

// lag has a follower apply entries in batches that arrive one by one, close behind each other. Nobody waits for that, but each answer to the leader
// would share the processor with it. Raft is told the commit index with every lagEntries-th of them only, or after lagTime.
//
// Raft sees nothing that the leader might not have sent: an earlier commit index, and later a request without entries, which is judged as any that
// was long on its way. It belongs to the goroutine of the transport's queue.
type lag struct {
	last  time.Time                 // when the request before came
	count int                       // of requests whose commit index Raft was not told
	owed  raft.AppendEntriesRequest // tells it
	due   <-chan time.Time          // nil: nothing is owed
}

const (
	lagEntries = 8
	lagTime    = bundleSteps * bundleTime // which a spare follower lags anyhow
)

// withhold may take the commit index out of a request that fitAppend has seen.
func (l *lag) withhold(req *raft.AppendEntriesRequest) {
	before := l.last
	l.last = time.Now()
	if len(req.Entries) != 1 || l.last.Sub(before) >= bundleTime || l.count+1 == lagEntries {
		l.count, l.due = 0, nil
		return
	}
	if l.count++; l.count == 1 {
		l.due = time.After(lagTime)
	}
	e := req.Entries[0]
	l.owed = raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: e.Index, PrevLogTerm: e.Term, LeaderCommitIndex: req.LeaderCommitIndex}
	req.LeaderCommitIndex = 0
}
