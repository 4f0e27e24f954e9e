package router

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/partition"
)

// A read that no majority has confirmed is not told of a write whose end was not seen: nothing was written.
func TestReadWithoutAMajority(t *testing.T) {
	err := (&Router{timeout: time.Second}).timeoutError(partition.ErrUncertain)
	if !errors.Is(err, ErrClusterDown) || !strings.HasSuffix(err.Error(), "within 1s: "+noLeader) {
		t.Errorf("it ends with %q", err)
	}
}
