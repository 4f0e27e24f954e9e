package coord

import (
	"errors"
	"fmt"

	"kahuna/internal/cluster/router"
)

var (
	// ErrConflict is returned if a transaction conflicted with others. Nothing was changed.
	ErrConflict = errors.New("the transaction conflicts with another")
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
	errTooLarge      = router.ErrTooLarge
	errEntryTooLarge = fmt.Errorf("%w: the transaction is too large: its writes in one partition exceed one log entry", errTooLarge)
	errStopping      = fmt.Errorf("%w: the node is stopping, and the transaction was rolled back", router.ErrTryAgain)
	errNotPrepared   = fmt.Errorf("%w: a partition did not confirm the prewrite, and the transaction was aborted", router.ErrTryAgain)
	errAborted       = fmt.Errorf("%w: the transaction was aborted", router.ErrTryAgain)
	errCommitInDoubt = fmt.Errorf("%w: the commit was proposed but not confirmed; it may or may not take effect", router.ErrUncertain)
	errRepliesLost   = fmt.Errorf("%w: the transaction committed, but its replies were lost", router.ErrUncertain)
	errOutcomeLost   = fmt.Errorf("%w: the transaction has ended, but its outcome is no longer recorded", router.ErrUncertain)
)
