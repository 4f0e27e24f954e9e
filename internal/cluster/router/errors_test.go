package router

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/raftgroup"
	"kahuna/txn/staging"
)

// The resolution of an intent can be uncertain while the operation that met the intent has certainly failed.
func TestTimeoutDoesNotQuoteAnUncertainStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, step := range []error{errOutcomeUnknown, fmt.Errorf("%w: leadership lost", raftgroup.ErrUncertain)} {
			err := new(Router).TimeoutError(3, time.Now(), step)
			const want = "cluster down: partition 3 did not respond within 0s: an internal write was not confirmed in time"
			if !errors.Is(err, ErrClusterDown) || errors.Is(err, ErrUncertain) || err.Error() != want {
				t.Errorf("after %q, the error is %q", step, err)
			}
		}
	})
}

func TestCauseMakesNoClaimAboutTheEffect(t *testing.T) {
	for _, step := range []error{
		new(Router).TimeoutError(3, time.Now(), nil), FinalError(ErrDiskLow, false), ErrDeferred, memory.ErrExhausted,
		errors.Join(ErrDeferred, ErrDeferred), errOutcomeUnknown, partition.ErrUncertain,
	} {
		got := Cause(step)
		for _, claim := range []string{"nothing was changed", "take effect", "unknown"} {
			if got == "" || strings.Contains(got, claim) {
				t.Errorf("%q is quoted as %q", step, got)
			}
		}
	}
}

// A step that went on without its timestamp would use 0 as its snapshot or as its request's incarnation.
func TestNothingIsSentWithoutATimestamp(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(alwaysDone)
		s.noTime.Store(true)
		_, _, parts := staging.ReadParts(s.ctx, s.Router, 5, []op.Name{op.Key([]byte(lowKey))})
		s.expectError("without a timestamp", []op.Outcome{
			{Err: parts}, s.doRange(&op.CountDatabase{Count: *count}), s.doRange(&op.Changes{Since: 1}),
		}, ErrClusterDown)
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		s.expectError("a write", s.Do(ctx, []op.Op{set(lowKey), set(lowKey)}), ErrClusterDown)
		s.expectOps("")
	})
}

func TestCallAfterItsDeadlineIsNotUncertain(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.hold(func(message) op.Result { return done })
		ctx, cancel := context.WithCancel(s.ctx)
		cancel()
		if _, err := CallNode(ctx, s.Router, 1, "leader", readMethod, readRequest{partition: 1, ops: []op.Op{get(lowKey)}}, 1); !errors.Is(err, partition.ErrNotLeader) {
			t.Errorf("the call ended with %v", err)
		}
	})
}

func TestUncertainWriteKeepsItsReason(t *testing.T) {
	err := FinalError(fmt.Errorf("%w: %w", partition.ErrUncertain, errResponseLost), false)
	if want := errOutcomeUnknown.Error() + " (the response was lost)"; !errors.Is(err, ErrUncertain) || err.Error() != want {
		t.Errorf("the error is %q, want %q", err, want)
	}
	if got, want := Cause(err), "an internal write was not confirmed: the response was lost"; got != want {
		t.Errorf("it is quoted as %q, want %q", got, want)
	}
}
