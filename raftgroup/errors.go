package raftgroup

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

var (
	// ErrNotProposed means that the proposal was not appended to any log and never will be.
	ErrNotProposed = errors.New("not proposed")
	// ErrUncertain means that the proposal may have taken effect or may still do so.
	ErrUncertain = errors.New("outcome unknown")
	// ErrNotLeader means that this replica does not lead or cannot prove that it does.
	ErrNotLeader = errors.New("not the leader")
	// ErrNotReady means that this replica leads but has not yet applied all entries of earlier
	// terms.
	ErrNotReady = errors.New("leader not ready")
	// ErrFailed means that a fatal error has stopped this replica permanently. It is returned
	// together with the cause.
	ErrFailed = errors.New("replica stopped after a fatal error")
	// ErrClosed means that the group or the host was closed.
	ErrClosed = errors.New("replica is closed")
	// ErrNothingToCompact means that no snapshot was taken. It does not indicate a problem.
	ErrNothingToCompact = errors.New("nothing to compact")
	// ErrCorrupt means that a file of the group differs from what was written. The file is left
	// unchanged.
	ErrCorrupt = errors.New("corrupt file")
	// ErrLostState means that the log, the snapshot metadata and the state machine are inconsistent
	// because durable data is gone. The replica must not vote again. It must be removed and
	// recreated from the leader.
	ErrLostState = errors.New("durable replica state was lost")
	// ErrDiverged means that a leader lacks an entry that this replica has applied. The replica keeps
	// its log and its state, and cannot be opened again.
	ErrDiverged = errors.New("the replica has diverged from its leader")
)

// proposalError classifies the error of a Raft future. Any error not known to precede the append is
// uncertain. That includes a failed log write on the leader, because the entry may be on disk and
// commit later.
func proposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotProposed, err)
	default:
		return fmt.Errorf("%w: %w", ErrUncertain, err)
	}
}
