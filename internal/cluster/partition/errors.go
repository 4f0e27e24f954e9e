package partition

import (
	"errors"

	"kahuna/internal/cluster/partition/proposal"
)

// A request without results ends with one of these errors. All but ErrUncertain guarantee that
// nothing was changed.
var (
	// ErrNotLeader means that the replica is not the leader or is not ready to serve.
	ErrNotLeader = proposal.ErrNotLeader
	// ErrQueueFull means that the proposal queue has reached its limits.
	ErrQueueFull = proposal.ErrQueueFull
	// ErrStopped means that the node is stopping.
	ErrStopped = errors.New("the replica is shutting down")
	// ErrNoTimestamp means that the timestamp source has failed.
	ErrNoTimestamp = errors.New("cannot get a timestamp from the timestamp oracle")
	// ErrUncertain means that the write was proposed and its outcome is unknown.
	ErrUncertain = proposal.ErrUncertain
)
