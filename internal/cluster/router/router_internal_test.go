package router

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/partition"
)

// A read that no quorum confirmed fails with ErrClusterDown and does not mention a write.
func TestReadWithoutQuorum(t *testing.T) {
	err := (&Router{timeout: time.Second}).TimeoutError(1, partition.ErrUncertain)
	if !errors.Is(err, ErrClusterDown) || !strings.HasSuffix(err.Error(), "partition 1 has had no leader that this node can reach for 1s") {
		t.Errorf("it ends with %q", err)
	}
}
