package clustertest

import (
	"fmt"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// Run starts a cluster in a synctest bubble, runs test on it, and closes it.
func Run(t *testing.T, nodes, partitions int, test func(t *testing.T, c *Cluster)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, dir, nodes, partitions)
		defer c.Close()
		test(t, c)
	})
}

// RunSteady is Run for a test that measures delays. The nodes lead the partitions in turn, and the controller
// moves no leadership. In Run, it balances the leaders within the first seconds, which delays requests.
func RunSteady(t *testing.T, nodes, partitions int, test func(t *testing.T, c *Cluster)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := New(t, dir, nodes, partitions, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		for i := range partitions {
			c.lead(uint32(i+1), i%nodes)
		}
		test(t, c)
	})
}

// RunNode starts a single node in a synctest bubble, runs test on it, and checks it with AwaitIdle.
func RunNode(t *testing.T, partitions int, test func(t *testing.T, n *node.Node)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := Open(t, Config(dir, partitions))
		defer Close(t, n)
		test(t, n)
		AwaitIdle(t, n)
	})
}

// Do runs operations on a node, and fails the test if one returns an error.
func Do(t *testing.T, n *node.Node, ops ...op.Op) []op.Outcome {
	t.Helper()
	out := n.Router().Do(t.Context(), ops)
	for i := range out {
		if out[i].Err != nil {
			t.Fatalf("%T: %v", ops[i], out[i].Err)
		}
	}
	return out
}

// Now returns a fresh timestamp.
func Now(t *testing.T, n *node.Node) op.Timestamp {
	t.Helper()
	ts, err := n.Router().Now(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	return ts
}

// Set returns an operation that sets a key.
func Set(key, value string) *op.Set { return &op.Set{Key: []byte(key), Value: []byte(value)} }

// Get returns an operation that reads a key.
func Get(key string) *op.Get { return &op.Get{Key: []byte(key)} }

// Position returns the position of a key in the range map.
func Position(key string) *op.Position {
	return &op.Position{Slot: op.Slot([]byte(key)), Name: []byte(key)}
}

// lead makes node i the leader of a partition, and waits until all nodes know that.
func (c *Cluster) lead(id uint32, i int) {
	c.t.Helper()
	leader := c.Nodes[i].Stats().NodeID
	c.Wait(func() error { return c.Nodes[i].Operator().Lead(c.t.Context(), id, leader) })
	c.Wait(func() error {
		for k, n := range c.Nodes {
			if n.Router().KnownLeader(id) != leader {
				return fmt.Errorf("node %d does not know that node %d leads partition %d", k, i, id)
			}
		}
		return nil
	})
}

// Split splits a partition through node i, retrying until it succeeds, and returns the child.
func (c *Cluster) Split(i int, id uint32, at *op.Position) (child uint32) {
	c.t.Helper()
	c.Wait(func() (err error) {
		child, err = c.Nodes[i].Operator().Split(c.t.Context(), id, at)
		return err
	})
	return child
}

// Merge merges two partitions through node i, retrying until it succeeds, and returns the left one.
func (c *Cluster) Merge(i int, id, other uint32) (left uint32) {
	c.t.Helper()
	c.Wait(func() (err error) {
		left, err = c.Nodes[i].Operator().Merge(c.t.Context(), id, other)
		return err
	})
	return left
}
