package partition

import "errors"

// A request without results ends with one of these errors. All but ErrUncertain guarantee that
// nothing was changed.
var (
	// ErrNotLeader means that the replica is not the leader or is not ready to serve.
	ErrNotLeader = errors.New("this node is not the partition leader")
	// ErrQueueFull means that the proposal queue has reached its limits.
	ErrQueueFull = errors.New("the partition's write queue is full")
	// ErrStopped means that the node is stopping.
	ErrStopped = errors.New("the replica is shutting down")
	// ErrNoTimestamp means that the timestamp source has failed.
	ErrNoTimestamp = errors.New("cannot get a timestamp from the timestamp oracle")
	// ErrTooManyWaiters means that the waiter limit of the lock or of the node is reached.
	ErrTooManyWaiters = errors.New("too many clients are waiting for locks")
	// ErrUncertain means that the write was proposed and its outcome is unknown.
	ErrUncertain = errors.New("the outcome of the write is unknown")
)
