package membership_test

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
)

// Nodes without a leader check whether they were removed. That must not rewrite the cluster state once a leader is elected.
func TestLongElectionWritesNoState(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, 1)
		defer c.Close()
		time.Sleep(5 * time.Second)
		before := c.Nodes[0].Router().Routes().Version
		c.Net.Isolate(clustertest.Address(0))
		c.Net.Isolate(clustertest.Address(1))
		time.Sleep(6 * time.Second)
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		if after := c.Nodes[0].Router().Routes().Version; after != before {
			t.Errorf("the version of the cluster state went from %d to %d", before, after)
		}
	})
}
