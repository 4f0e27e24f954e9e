package membership_test

import (
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A member without the key could not connect after a change of the password.
func TestMembersHaveThePeerKeyBeforeVersion10(t *testing.T) {
	for _, version := range []op.ClusterVersion{op.V9, op.V10} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, dir, 3, 1, 1)
			c.Version = version
			c.Tune = func(i int, cfg *node.Config) {
				cfg.UsesPeerKey = true
				cfg.OnJoined = func() {
					if i > 0 && version == op.V10 && c.Nodes[i].Identity().PeerKey() == "" {
						t.Errorf("node %d has joined without the key", i)
					}
				}
			}
			c.OpenAll()
			defer c.Close()
			c.Finalize()
			want := c.Nodes[0].Identity().PeerKey()
			for i := range c.Nodes {
				c.Stop(i)
				c.Open(i)
				if got := c.Nodes[i].Identity().PeerKey(); got != want || got == "" {
					t.Errorf("version %s: node %d has the key %q, want %q", version, i, got, want)
				}
			}
		})
	}
}
