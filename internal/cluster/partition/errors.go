package partition

import "errors"

// How a unit can end without results.
var (
	// ErrNotLeader: this replica does not lead, or not yet. Nothing was changed.
	ErrNotLeader = errors.New("this node is not the partition leader")
	// ErrFull: the queue is full. Nothing was changed.
	ErrFull = errors.New("the partition's write queue is full")
	// ErrStopped: the replica is shutting down. Nothing was changed.
	ErrStopped = errors.New("the replica is shutting down")
	// ErrNoClock: no timestamp could be had. Nothing was changed.
	ErrNoClock = errors.New("cannot get a timestamp from the timestamp oracle")
	// ErrWaiters: too many wait for the lock, or on this node. Nothing was changed.
	ErrWaiters = errors.New("too many clients are waiting for locks")
	// ErrUncertain: the unit was sent to the log but its end was not seen.
	ErrUncertain = errors.New("the outcome of the write is unknown")
)
