package raftgroup

import (
	"slices"

	"github.com/hashicorp/raft"
)

// Raft handles one append at a time, and waits for its sync. Appends that were sent ahead would therefore queue for a
// sync each. A follower merges those that continue each other into one request, which the leader could have sent itself.
// Its response holds for each part: a success covers all entries, and after a failure the leader sends them again.

// takeContinuations removes the appends that continue first from the queue, and adds their entries to first. It also
// returns the request that it has removed after them, or nil.
func (t *transport) takeContinuations(first *inbound) (merged []*inbound, next *inbound) {
	req, ok := first.command.(*raft.AppendEntriesRequest)
	for ok && len(t.queue) > 0 && entryBytes(req.Entries) < appendBytesMax {
		next = <-t.queue
		more, isAppend := next.command.(*raft.AppendEntriesRequest)
		if !isAppend || !continues(more, req) {
			return merged, next
		}
		// A commit index vouches only for the entries up to the end of its own request.
		req.LeaderCommitIndex = max(min(req.LeaderCommitIndex, lastOf(req).index), more.LeaderCommitIndex)
		req.Entries = slices.Concat(req.Entries, more.Entries)
		merged = append(merged, next)
	}
	return merged, nil
}

// continues reports whether the same leader has sent both appends, and the entries of next follow those of req.
func continues(next, req *raft.AppendEntriesRequest) bool {
	bothHaveEntries := len(req.Entries) > 0 && len(next.Entries) > 0
	return bothHaveEntries && next.Term == req.Term && lastOf(req) == logPosition{next.PrevLogTerm, next.PrevLogEntry}
}
