package commit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// These errors mean that nothing was changed.
var (
	ErrConflict           = errors.New("the transaction conflicts with another")
	ErrPreconditionFailed = errors.New("a watch or a precondition has failed")
	ErrNotPrepared        = fmt.Errorf("%w: a partition did not confirm the prewrite, and the transaction was aborted", router.ErrTryAgain)
	ErrAborted            = fmt.Errorf("%w: the transaction was aborted", router.ErrTryAgain)
	errNotAsserted        = fmt.Errorf("%w: the partition of the lock did not confirm the hold, and nothing was changed", router.ErrTryAgain)
	errEntryTooLarge      = fmt.Errorf("%w: the transaction is too large: its writes in one partition exceed one log entry", router.ErrTooLarge)
)

// These errors are uncertain outcomes.
var (
	ErrInDoubt     = fmt.Errorf("%w: the commit was proposed but not confirmed; it may or may not take effect", router.ErrUncertain)
	ErrRepliesLost = fmt.Errorf("%w: the transaction committed, but its replies were lost", router.ErrUncertain)
	errOutcomeLost = fmt.Errorf("%w: the transaction has ended, but its outcome is no longer recorded", router.ErrUncertain)
)

func applied(out op.Outcome) bool { return out.Err == nil && out.Done }

// inDoubt reports whether an operation may or may not have been applied.
func inDoubt(out op.Outcome) bool {
	return errors.Is(out.Err, router.ErrUncertain) || out.Err == nil && out.Status == op.Unknown
}

// refused reports whether an operation has not been applied and never will be.
func refused(out op.Outcome) bool { return !applied(out) && !inDoubt(out) }

// parted reports whether an operation was refused because its partition has split.
func parted(out op.Outcome) bool { return errors.Is(out.Err, router.ErrParted) }

// PhaseError returns the error of a phase that must be applied in every partition.
func PhaseError(out []op.Outcome) (err error) {
	for i := range out {
		err = errors.Join(err, partError(&out[i]))
	}
	if slices.ContainsFunc(out, refused) {
		return cmp.Or(err, ErrPreconditionFailed)
	}
	return err
}

// partError returns the error of one partition's part of a phase. An uncertain part does not make the
// transaction uncertain: nothing takes effect before the commit point.
func partError(out *op.Outcome) error {
	switch {
	case parted(*out):
		return ErrConflict // the retry uses the new partitions
	case inDoubt(*out):
		return ErrNotPrepared
	case out.Err != nil:
		return out.Err
	case out.Status == op.TooLarge:
		return errEntryTooLarge
	case out.Status != op.OK:
		return conflictOf(&out.Result)
	}
	return nil
}
