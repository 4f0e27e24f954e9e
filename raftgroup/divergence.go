package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fs/fsync"
)

// Divergence. If a voter loses entries that it has acknowledged, a leader can be elected that lacks committed entries.
// On a replica that has applied them, hashicorp/raft would replace them in the log and skip the replacements, so the
// state would differ from the leader's forever. The transport therefore compares each append and snapshot with the
// applied entries before Raft sees it. A contradiction stops the replica, and a file keeps it from opening again.
//
// A healthy group cannot cause a contradiction, for these reasons:
//
//  1. Only entries that are known to be committed are compared (store.lastApplied).
//  2. They were committed in the replica's term or before, so the leaders of that and all later terms have them. The
//     requests of earlier terms are not compared, and Raft rejects them.
//  3. A leader never replaces its own entries, so a late or repeated request still describes its log. The comparison
//     does not use the length of that log or its commit index, which may be outdated.
//
// A snapshot names only its last entry. If that follows the applied index and has no older term, it shows no
// contradiction, and replaces the state.

// divergedFileName is the file in GroupConfig.Dir that describes a contradiction.
const divergedFileName = "diverged"

const divergedAdvice = `a node has lost writes that it had acknowledged, and this data directory may have their only copy; ` +
	`keep it, and see "A replica has diverged" in docs/operations/runbook.md`

// leaderClaim is what a request of a leader states about its log: the terms of consecutive entries.
type leaderClaim struct {
	leader string
	term   uint64
	// first is the previous entry of an append, or the last entry of a snapshot. Its index may be 0.
	first logPosition
	// rest holds the entries after first.
	rest []*raft.Log
}

func claimOfAppend(req *raft.AppendEntriesRequest) leaderClaim {
	return leaderClaim{leader: string(req.ID), term: req.Term, first: logPosition{req.PrevLogTerm, req.PrevLogEntry}, rest: req.Entries}
}

func claimOfSnapshot(req *raft.InstallSnapshotRequest) leaderClaim {
	return leaderClaim{leader: string(req.ID), term: req.Term, first: logPosition{req.LastLogTerm, req.LastLogIndex}}
}

// nearest returns the entry that is nearest to an index. No other needs a comparison, because two logs that share an
// entry share all entries before it.
func (c leaderClaim) nearest(index uint64) logPosition {
	if index <= c.first.index || len(c.rest) == 0 {
		return c.first
	}
	e := c.rest[min(index-c.first.index, uint64(len(c.rest)))-1]
	return logPosition{e.Term, e.Index}
}

// checkLeader returns an error if Raft must not see a leader's request. It stops the replica if the request contradicts
// an applied entry.
func (g *Group) checkLeader(claim leaderClaim, dispatched uint64) error {
	if err := g.failure(); err != nil {
		return err // A queued snapshot could otherwise replace the state while Raft stops.
	}
	contradiction := g.store.contradiction(claim, g.store.lastApplied(dispatched))
	if contradiction == "" {
		return nil
	}
	err := divergedError(contradiction)
	if writeErr := fsync.WriteFile(g.store.divergedPath(), []byte(contradiction+"\n")); writeErr != nil {
		err = fmt.Errorf("%w; do not restart the node, because it could not record this: %w", err, writeErr)
	}
	g.fail(err)
	return g.failure()
}

// lastApplied returns the index up to which the log is known to be committed and applied, given the index that Raft has
// dispatched to the state machine. After a restart, the state machine is ahead of that.
//
// An installed snapshot may be ahead of its metadata too. The log may then receive uncommitted entries below the state
// machine's index, which therefore counts only if it has advanced since the last snapshot.
func (s *store) lastApplied(dispatched uint64) uint64 {
	applied := s.cfg.Machine.Applied()
	if m := s.snapshots.current.Load(); m != nil && applied <= m.durable {
		return dispatched
	}
	return max(dispatched, applied)
}

// contradiction describes how a claim contradicts the log up to the index applied. It returns "" if it does not, or if a
// healthy leader could have made the claim.
func (s *store) contradiction(claim leaderClaim, applied uint64) string {
	theirs := claim.nearest(applied)
	extendsLog := theirs.index > applied && theirs.term == claim.term // This is the usual case, and needs no lookup.
	if theirs.index == 0 || applied == 0 || extendsLog {
		return ""
	}
	ours, found := s.refute(theirs, applied)
	if !found {
		return ""
	}
	// The term is read last, because the replica may have applied entries of a newer one meanwhile. A deposed leader can
	// also send a snapshot that ends in a term above its own, which the receiver has then not entered.
	term, err := s.votes.currentTerm()
	lastTerm, _ := s.entryTerm(applied)
	if err != nil || claim.term < max(term, lastTerm, ours.term) {
		return ""
	}
	return fmt.Sprintf("this replica has applied entry %d of term %d, but node %s, which leads in term %d, has entry %d of term %d",
		ours.index, ours.term, claim.leader, claim.term, theirs.index, theirs.term)
}

// refute returns an entry up to the index applied that cannot be in the same log as theirs.
func (s *store) refute(theirs logPosition, applied uint64) (ours logPosition, found bool) {
	if theirs.index <= applied {
		if term, known := s.entryTerm(theirs.index); known {
			return logPosition{term, theirs.index}, term != theirs.term
		}
	}
	// The terms of a log never decrease, so the last applied entry bounds those on both sides of it.
	term, known := s.entryTerm(applied)
	tooNew := theirs.index < applied && theirs.term > term
	tooOld := theirs.index > applied && theirs.term < term
	return logPosition{term, applied}, known && (tooNew || tooOld)
}

// checkNotDiverged returns an error if a leader has contradicted the replica in an earlier run. That leader may be down
// now, or may send a snapshot that shows no contradiction, and the replica could even be elected.
func (s *store) checkNotDiverged() error {
	contradiction, err := os.ReadFile(s.divergedPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return divergedError(string(bytes.TrimSpace(contradiction)))
}

func (s *store) divergedPath() string { return filepath.Join(s.cfg.Dir, divergedFileName) }

func divergedError(contradiction string) error {
	return fmt.Errorf("%w: %s; %s", ErrDiverged, contradiction, divergedAdvice)
}
