package router

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/partition"
	"kahuna/raftgroup"
)

// The resolution of an intent can be uncertain while the operation that met the intent has certainly failed.
func TestTimeoutDoesNotQuoteAnUncertainStep(t *testing.T) {
	for _, step := range []error{errOutcomeUnknown, fmt.Errorf("%w: leadership lost", raftgroup.ErrUncertain)} {
		err := new(Router).timeoutError(3, step)
		const want = "cluster down: partition 3 did not respond within 0s: an internal write was not confirmed in time"
		if !errors.Is(err, ErrClusterDown) || errors.Is(err, ErrUncertain) || err.Error() != want {
			t.Errorf("after %q, the error is %q", step, err)
		}
	}
}

func TestCauseMakesNoClaimAboutTheEffect(t *testing.T) {
	for _, step := range []error{
		new(Router).timeoutError(3, nil), finalError(errDiskLow, false), ErrDeferred, memory.ErrExhausted,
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
