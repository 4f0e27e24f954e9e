package router

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition"
)

// A read that no quorum confirmed fails with ErrClusterDown and does not mention a write.
func TestReadWithoutQuorum(t *testing.T) {
	var err error
	synctest.Test(t, func(*testing.T) {
		err = new(Router).TimeoutError(1, time.Now().Add(-time.Second), partition.ErrUncertain)
	})
	if !errors.Is(err, ErrClusterDown) || !strings.HasSuffix(err.Error(), "partition 1 has had no leader that this node can reach for 1s") {
		t.Errorf("it ends with %q", err)
	}
}
