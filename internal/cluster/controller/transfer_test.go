package controller_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/controller"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/raftgroup"
)

// A stopping node transfers all its leaderships even if one voter is unreachable, and writes find
// the new leaders immediately.
func TestDrainLeaders(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, cut := range map[string]bool{"all are there": false, "one is cut off": true} {
		t.Run(name, func(t *testing.T) {
			clustertest.Run(t, 3, 6, func(t *testing.T, c *clustertest.Cluster) {
				if led := c.Nodes[0].Stats().Leaders; led == 0 {
					t.Fatal("the node leads nothing")
				}
				if cut {
					c.Net.CutBoth(clustertest.Address(0), clustertest.Address(1))
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				c.Nodes[0].Controller().DrainLeaders(ctx)
				for _, r := range c.Nodes[0].Replicas() {
					if r.Group().Status().Leader {
						t.Errorf("partition %d is still led by the node", r.ID())
					}
				}
				c.Net.Heal()
				c.Stop(0)
				began := time.Now() // virtual time
				for i := range 20 {
					c.Do(2, clustertest.Set(fmt.Sprint("k", i), "new"))
				}
				if took := time.Since(began); took > 500*time.Millisecond {
					t.Errorf("writes waited for %v, as for an election", took)
				}
			})
		})
	}
}

// A stopping node accepts no leadership, which would leave the group without a leader for an
// election timeout.
func TestNoTransferToStoppingNode(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := 0
		for i, n := range c.Nodes {
			if n.Replica(1).Leads() {
				leader = i
			}
		}
		next := (leader + 1) % 3
		c.Nodes[next].Controller().DrainLeaders(t.Context())
		if err := c.Nodes[leader].Operator().Lead(t.Context(), 1, c.Nodes[next].Stats().NodeID); !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("the transfer returned %v", err)
		}
		if !c.Nodes[leader].Replica(1).Leads() {
			t.Error("the leadership moved")
		}
	})
}

// The node leads again, so only the term shows that the request is outdated.
func TestTransferOfAnEarlierTermIsRefused(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		n, to := c.Nodes[leader], c.Nodes[(leader+1)%3].Stats().NodeID
		transfer := func(term uint64) error {
			return controller.TransferLeader(t.Context(), n.Endpoint(), &placement.ReplicaReport{Range: 1, Term: term}, n.Stats().NodeID, to)
		}
		term := n.Replica(1).Group().Status().Term
		if err := transfer(term - 1); !errors.Is(err, raftgroup.ErrUnreachable) || !n.Replica(1).Leads() {
			t.Errorf("the request of the previous term ended with %v", err)
		}
		if err := transfer(term); err != nil {
			t.Errorf("the request of the current term ended with %v", err)
		}
	})
}
