package membership_test

import (
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

// A member without the key could not connect after a change of the password.
func TestMembersJoinWithThePeerKey(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(i int, cfg *node.Config) {
			cfg.UsesPeerKey = true
			cfg.OnJoined = func() {
				if i > 0 && c.Nodes[i].Identity().PeerKey() == "" {
					t.Errorf("node %d has joined without the key", i)
				}
			}
		}
		c.OpenAll()
		defer c.Close()
		want := c.Nodes[0].Identity().PeerKey()
		for i := range c.Nodes {
			c.Stop(i)
			c.Open(i)
			if got := c.Nodes[i].Identity().PeerKey(); got != want || got == "" {
				t.Errorf("node %d has the key %q, want %q", i, got, want)
			}
		}
	})
}
