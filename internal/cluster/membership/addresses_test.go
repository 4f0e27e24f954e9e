package membership_test

import (
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/placement"
)

func wantAddress(t *testing.T, c *clustertest.Cluster, id, want string) {
	t.Helper()
	if got := c.Nodes[0].Endpoint().Address(id); got != want {
		t.Errorf("the node calls the member at %q, want %q", got, want)
	}
}

func TestOldJoinResponseReplacesNoAddress(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		id := c.Nodes[2].Identity().Node()
		old := c.Nodes[0].Router().State().Clone()
		old.Node(id).PeerAddr = "nowhere:1"
		_ = membership.AcceptJoin(c.Nodes[0].Membership(), t.Context(), "", old.Encode()) // It always returns an error.
		wantAddress(t, c, id, clustertest.Address(2))
	})
}

func TestToldAddressOutlastsOtherChanges(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		id := c.Nodes[2].Identity().Node()
		setAddress(t, c, 2, "nowhere:1")
		wantAddress(t, c, id, "nowhere:1")
		c.Nodes[0].Endpoint().AddAddress(id, "told:1")
		c.Wait(func() error {
			return c.Nodes[0].Meta().UpdateState(t.Context(), func(s *placement.State) error {
				s.Node(id).Name = "renamed"
				return nil
			})
		})
		time.Sleep(2 * time.Second) // The node applies the entry.
		wantAddress(t, c, id, "told:1")
	})
}

// The member has told the node an address that it has left again without a commit.
func TestCommittedAddressReturns(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		id := c.Nodes[2].Identity().Node()
		c.Nodes[0].Endpoint().AddAddress(id, "told:1")
		time.Sleep(2 * time.Second)
		wantAddress(t, c, id, clustertest.Address(2))
	})
}
