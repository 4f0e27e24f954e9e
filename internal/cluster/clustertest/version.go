package clustertest

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// StartAt is Start for a cluster that stays at version v until Finalize.
func StartAt(t *testing.T, dir string, n, partitions int, v op.ClusterVersion) *Cluster {
	t.Helper()
	c := New(t, dir, n, partitions, 1)
	c.Version = v
	c.OpenAll()
	return c
}

// StartV1 is StartAt for version 1.
func StartV1(t *testing.T, dir string, n, partitions int) *Cluster {
	t.Helper()
	return StartAt(t, dir, n, partitions, op.V1)
}

// Finalize raises the cluster to the newest version, and waits until every replica has reached it.
// All members must be running.
func (c *Cluster) Finalize() {
	c.t.Helper()
	first := c.Nodes[slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n != nil })]
	c.Wait(func() error { return first.Operator().Finalize(c.t.Context()) })
	c.WaitVersion(op.Newest)
}

// WaitVersion waits until all running nodes and their data partitions are at version v.
func (c *Cluster) WaitVersion(v op.ClusterVersion) {
	c.t.Helper()
	c.Wait(func() error {
		for i, n := range c.Nodes {
			if n == nil {
				continue
			}
			if got := n.Router().State().Version; got != v {
				return fmt.Errorf("node %d is at version %s, want %s", i, got, v)
			}
			for _, r := range n.Replicas() {
				if got := r.Machine().State().Version; got != v && r.ID() != fsm.Meta {
					return fmt.Errorf("partition %d on node %d is at version %s, want %s", r.ID(), i, got, v)
				}
			}
		}
		return nil
	})
}
