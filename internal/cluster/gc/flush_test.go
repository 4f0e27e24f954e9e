package gc_test

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
)

// The next leaders finish a flush whose node has stopped.
func TestFlushIsFinishedAfterAFailover(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		var writes []op.Op
		for i := range 1200 { // more than a page in each partition
			writes = append(writes, clustertest.Set(fmt.Sprint(i), "old"))
		}
		first := c.AwaitLeader(1)
		other := (first + 1) % 3
		c.Do(first, writes...)
		c.Do(first, &op.BeginFlush{Databases: op.AllDatabases}, clustertest.Set("1", "new"))
		c.Stop(first)
		c.Wait(func() error {
			keys := int64(0)
			for _, r := range c.Nodes[other].Replicas() {
				if r.Machine().Flushing() {
					return fmt.Errorf("partition %d has a pending flush", r.ID())
				}
				keys += r.Machine().State().Live[op.SpaceKey]
			}
			if keys != 1 {
				return fmt.Errorf("%d keys are stored, want 1", keys)
			}
			return nil
		})
		if out := c.Do(other, clustertest.Get("1"), clustertest.Get("2")); string(out[0].Value) != "new" || out[1].Found {
			t.Errorf("the keys are %q and %q", out[0].Value, out[1].Value)
		}
	})
}
