package router

import (
	"errors"
	"fmt"
	"strings"

	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

// The errors of operations that end without a result. Each corresponds to an error prefix of the
// protocol. They are wrapped with the details, so test for them with errors.Is.
var (
	// ErrTryAgain reports a temporary condition, such as an election, a moving range, or a full
	// queue or disk. Nothing was changed.
	ErrTryAgain = errors.New("try again")
	// ErrClusterDown reports that the partition had no quorum within the timeout. Nothing was
	// changed.
	ErrClusterDown = errors.New("cluster down")
	// ErrUncertain reports that a write was proposed but its outcome is unknown. It may or may not
	// take effect.
	ErrUncertain = errors.New("uncertain")
	// ErrTooLarge reports that a request does not fit into a log entry. Nothing was changed.
	ErrTooLarge = errors.New("too large")
	// ErrFault reports that stored data is corrupt. Nothing was changed.
	ErrFault = errors.New("stored data is corrupt")
	// ErrFuture reports that a requested timestamp is in the future.
	ErrFuture = errors.New("in the future")
)

var errOutcomeUnknown = fmt.Errorf("%w: the write was proposed but its outcome is unknown; it may or may not take effect", ErrUncertain)

// outcomeUnknownError is errOutcomeUnknown with the reason why the outcome is not known.
type outcomeUnknownError struct{ reason string }

func (e outcomeUnknownError) Error() string {
	return fmt.Sprintf("%v (%s)", errOutcomeUnknown, e.reason)
}
func (e outcomeUnknownError) Unwrap() error { return errOutcomeUnknown }

// outcomeUnknown returns the error for a write that has ended with partition.ErrUncertain.
func outcomeUnknown(cause error) error {
	reason := strings.ReplaceAll(cause.Error(), partition.ErrUncertain.Error(), "")
	reason = strings.TrimLeft(strings.ReplaceAll(reason, Unchanged, ""), ": \n")
	if reason == "" {
		return errOutcomeUnknown
	}
	return outcomeUnknownError{reason}
}

// Unchanged is the end of an error text that promises that the operation had no effect.
const Unchanged = "; nothing was changed"

// Cause returns the text with which the error of an operation quotes the error of one of its calls. It
// leaves out what that error says about the call's effect, which may contradict the operation's outcome.
func Cause(err error) string {
	if unknown, ok := errors.AsType[outcomeUnknownError](err); ok {
		return "an internal write was not confirmed: " + unknown.reason
	}
	if errors.Is(err, ErrUncertain) || errors.Is(err, partition.ErrUncertain) || errors.Is(err, raftgroup.ErrUncertain) {
		return "an internal write was not confirmed in time"
	}
	return strings.ReplaceAll(err.Error(), Unchanged, "")
}
