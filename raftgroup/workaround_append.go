package raftgroup

import (
	"math"

	"github.com/hashicorp/raft"
)

// hasSnapshot reports whether a snapshot contains nothing new. hashicorp/raft would install it over
// newer state. The state machine would go back in time, and the next commit would panic on missing
// log entries.
//
// Either of two proofs suffices. First, applied entries are committed, so every later leader's log
// and snapshots contain them. Second, a log that holds the snapshot's last entry holds everything
// before it (log matching). This covers entries that are committed but not applied yet, so the
// snapshot cannot overtake them.
//
// The second proof does not hold for a replica that has lost its state. Such a replica accepts any
// snapshot that is not older than what it had applied.
func hasSnapshot(g replicaState, req *raft.InstallSnapshotRequest) bool {
	applied := g.Applied()
	if req.LastLogIndex < applied || req.LastLogIndex == applied && g.Initialized() {
		return true
	}
	first := g.FirstIndex()
	if first == 0 || req.LastLogIndex < first || g.Abstains() {
		return false
	}
	term, ok := g.EntryTerm(req.LastLogIndex)
	return ok && term == req.LastLogTerm
}

// snapshotProbe returns a heartbeat that replaces a redundant snapshot. It lets Raft check the
// term, follow the leader and record the contact.
func snapshotProbe(req *raft.InstallSnapshotRequest) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}
}

// snapshotResponse converts Raft's response to a snapshotProbe into a response to the snapshot.
func snapshotResponse(r raft.RPCResponse) raft.RPCResponse {
	if m, ok := r.Response.(*raft.AppendEntriesResponse); ok && r.Error == nil {
		r.Response = &raft.InstallSnapshotResponse{Term: m.Term, Success: m.Success}
	}
	return r
}

// adjustAppend rewrites an AppendEntries request in three cases that Raft would mishandle.
//
// First, it caps the commit index at the request's last entry, as the Raft paper requires (figure
// 2, AppendEntries step 5). hashicorp/raft caps it at the end of the follower's log, which may
// still hold another leader's entries.
//
// Second, a request may begin below the compacted index. Raft cannot look up its previous entry and
// rejects it, so the leader backs off until it sends a snapshot that is older than the local state.
// Compacted entries are applied and therefore committed, so a leader of this or a later term has
// the same ones (leader completeness). adjustAppend drops the entries up to the applied index and
// makes the last of them the previous entry. A leader of an older term may have different entries,
// but Raft rejects its term first.
//
// Third, an uninitialized replica accepts no entries. It reports the previous entry as missing, so
// that the leader backs off to the start of its log and sends a snapshot.
func adjustAppend(g replicaState, req *raft.AppendEntriesRequest) {
	if !g.Initialized() && (len(req.Entries) > 0 || req.PrevLogEntry > 0) {
		req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, req.Entries = math.MaxInt64, req.Term, 0, nil
		return
	}
	end := req.PrevLogEntry + uint64(len(req.Entries))
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, end)
	if end == 0 {
		return
	}
	applied, first := g.Applied(), g.FirstIndex()
	compactedTo, ok := compacted(g, applied, first)
	switch {
	case !ok, req.PrevLogEntry > compactedTo, req.PrevLogEntry == compactedTo && (first == 0 || compactedTo == 0):
		return // Raft can look up what it needs, or the local state is inconsistent.
	case end <= compactedTo:
		reduceToHeartbeat(req)
	default:
		trimApplied(g, req, min(end, applied), compactedTo, first)
	}
}

// compacted returns the index up to which entries are applied and cannot be looked up in the log.
// Raft can look up the snapshot's own term only while the log is empty. It returns false if the log
// and the applied index are inconsistent.
func compacted(g replicaState, applied, first uint64) (compactedTo uint64, ok bool) {
	if first != 0 {
		return first - 1, first-1 <= applied
	}
	_, marker := g.EntryTerm(applied)
	return applied, marker || applied == 0
}

// reduceToHeartbeat turns a request that lies entirely below the log into one that only makes Raft
// check the term.
func reduceToHeartbeat(req *raft.AppendEntriesRequest) {
	req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex, req.Entries = 0, 0, 0, nil
}

// trimApplied drops the entries up to last, or up to compactedTo if last cannot be looked up. It requires
// compactedTo <= last <= the end of the request.
func trimApplied(g replicaState, req *raft.AppendEntriesRequest, last, compactedTo, first uint64) {
	if _, ok := g.EntryTerm(last); !ok {
		last = compactedTo
	}
	term := req.PrevLogTerm
	if n := last - req.PrevLogEntry; n > 0 {
		term = req.Entries[n-1].Term
		req.Entries = req.Entries[n:]
	}
	req.PrevLogEntry, req.PrevLogTerm = last, term
	if last == compactedTo && first != 0 {
		// The previous entry is compacted, so Raft could not look it up. Without one, Raft compares
		// from the first log entry, which is now also the request's first entry.
		req.PrevLogEntry, req.PrevLogTerm = 0, 0
	}
}
