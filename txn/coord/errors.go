package coord

import (
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/txn/commit"
)

var (
	// ErrConflict is returned if a transaction conflicted with others. Nothing was changed.
	ErrConflict = commit.ErrConflict
	// ErrContended is returned instead by Run and Atomic, which retry conflicts for a while.
	ErrContended = fmt.Errorf("%w each time that it runs; nothing was changed, retry later", ErrConflict)
	// ErrReadOnly is returned for a write in a read-only transaction.
	ErrReadOnly = errors.New("the transaction is READONLY")
	// ErrTimedOut is returned if an interactive transaction exceeded its timeout and was rolled
	// back.
	ErrTimedOut = errors.New("the transaction timed out and was rolled back: nothing was changed")
	// ErrRolledBack is returned for an interactive transaction that was already rolled back.
	ErrRolledBack = errors.New("the transaction was rolled back: nothing was changed")
	// ErrTooMany is returned if this node already has Options.OpenMax interactive transactions.
	ErrTooMany = errors.New("too many open transactions")
)

var (
	errTooLarge = router.ErrTooLarge
	errStopping = fmt.Errorf("%w: the node is stopping, and the transaction was rolled back", router.ErrTryAgain)
)

// timedOut returns ErrTimedOut with the time and the remedy.
func timedOut(timeout time.Duration) error {
	return fmt.Errorf("%w; it had %d ms, and BEGIN TIMEOUT milliseconds gives it more", ErrTimedOut, timeout.Milliseconds())
}
