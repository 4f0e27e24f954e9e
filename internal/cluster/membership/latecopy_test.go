package membership_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// The requests come from earlier processes of a node, and from a node that had its address.
func TestLateJoinChangesNothing(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		e, id := c.Nodes[0].Endpoint(), c.Nodes[1].Stats().NodeID
		before := c.Nodes[0].Router().State()
		for what, change := range map[string]func(*placement.Node){
			"former address": func(n *placement.Node) { n.PeerAddr = clustertest.Address(9) },
			"former name":    func(n *placement.Node) { n.Name = "former" },
			"wiped node":     func(n *placement.Node) { n.ID = fmt.Sprintf("%040x", 99) },
		} {
			req := struct {
				placement.Node
				MaxVersion op.ClusterVersion
			}{*before.Node(id), op.Newest}
			change(&req.Node)
			body, _ := json.Marshal(req)
			for to := range c.Nodes { // A join list may name the node itself.
				ctx, cancel := context.WithTimeout(t.Context(), c.Nodes[0].Router().Timeout())
				_, err := rpctest.CallAddress(ctx, c.Nodes[1-to].Endpoint(), clustertest.Address(to), rpc.Join, body)
				cancel()
				if now := c.Nodes[0].Router().State().Nodes; err == nil || !slices.Equal(now, before.Nodes) {
					t.Fatalf("%s: the request to node %d ended with %v, and the nodes are %+v", what, to, err, now)
				}
			}
			if _, err := rpctest.Call(t.Context(), e, id, rpc.Ping, nil); err != nil {
				t.Fatalf("%s: the node is unreachable: %v", what, err)
			}
		}
	})
}

// A node without a leader repeats its request to all members, which must not write the cluster state each time.
func TestRepeatedJoinWritesNoState(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		_, before, _ := c.Nodes[0].Meta().State(t.Context())
		body, _ := json.Marshal(struct {
			placement.Node
			MaxVersion op.ClusterVersion
		}{c.Nodes[1].Membership().Self(), op.Newest})
		_, err := rpctest.CallAddress(t.Context(), c.Nodes[1].Endpoint(), clustertest.Address(0), rpc.Join, body)
		if _, after, _ := c.Nodes[0].Meta().State(t.Context()); err != nil || before == 0 || after != before {
			t.Errorf("the request ended with %v, and the version went from %d to %d", err, before, after)
		}
	})
}
