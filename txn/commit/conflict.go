package commit

import (
	"fmt"

	"kahuna/internal/op"
)

// Cause says what has happened to a name that a transaction depends on.
type Cause string

const (
	Changed   Cause = "was changed by another writer"
	Changing  Cause = "is being changed by another transaction"
	Expired   Cause = "has expired"
	Locked    Cause = "is locked by a pessimistic transaction"
	Wounded   Cause = "had its pessimistic lock taken away by an older transaction"
	Preempted Cause = "had its pessimistic lock taken away by a writer that had waited for transaction-writer-wait-ms " +
		"(raise that setting if the nodes are distant or their disks are slow)"
	HoldEnded Cause = "is no longer held by the token of IFHELD, whose hold has ended"
	Awaited   Cause = "has waiters, which come first"
)

// ConflictError is an ErrConflict with a known cause.
type ConflictError struct {
	Cause Cause
	Names []op.Name // empty if they are unknown
}

// Conflict returns a ConflictError.
func Conflict(cause Cause, names ...op.Name) error { return &ConflictError{cause, names} }

func (e *ConflictError) Error() string { return fmt.Sprintf("%v: a key %s", ErrConflict, e.Cause) }

func (e *ConflictError) Unwrap() error { return ErrConflict }

// conflictOf returns the error for a part of a commit that a partition has refused.
func conflictOf(res *op.Result) error {
	switch c := res.Contention(); {
	case res.Status != op.Conflict:
		return ErrConflict
	case c.Locked:
		return Conflict(Locked, c.Names...)
	case len(c.Names) == 0 && res.Intent != nil:
		return Conflict(Changing, res.Intent.Name)
	default:
		return Conflict(Changed, c.Names...)
	}
}
