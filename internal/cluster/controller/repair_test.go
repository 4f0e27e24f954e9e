package controller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// When a node stops, no data is lost, every partition accepts writes again, and writes through the
// other nodes succeed and apply once.
func TestNodeLoss(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 40 {
			c.Do(i%3, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
		}
		for victim := range 3 {
			leads := c.Leader(fsm.Meta) == victim
			for id := uint32(1); id <= 4; id++ {
				leads = leads || c.Leader(id) == victim
			}
			c.Stop(victim)
			for i := range 40 {
				key, value := fmt.Sprint("k", i), fmt.Sprint(victim, "-", i)
				other := (victim + 1 + i%2) % 3
				c.Do(other, clustertest.Set(key, value))
				if got := c.Do(other, &op.Incr{Key: []byte("count"), Delta: 1})[0].Int; got != int64(victim*40+i+1) {
					t.Fatalf("the counter is %d after %d increments", got, victim*40+i+1)
				}
				if out := c.Do(other, clustertest.Get(key)); string(out[0].Value) != value {
					t.Fatalf("without node %d: %s is %q", victim, key, out[0].Value)
				}
			}
			if !leads {
				t.Logf("node %d led nothing", victim)
			}
			c.Open(victim)
			c.WaitReady(victim)
			c.WaitPlaced()
		}
	})
}

// The other nodes report an unreachable node by name until it responds again.
func TestDeadNodeIsReported(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		c.Stop(2)
		for i := range 2 {
			c.Wait(func() error {
				if text := fmt.Sprint(c.Nodes[i].Stats().Placement); !strings.Contains(text, "no answer from n2") {
					return fmt.Errorf("node %d says %s", i, text)
				}
				return nil
			})
		}
		c.Open(2)
		c.WaitReady(2)
		c.WaitPlaced()
	})
}

// A fourth node receives the replicas of a dead one.
func TestDeadNodeIsReplaced(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 4, 6, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 40 {
			c.Do(i%4, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
		}
		victim := c.AwaitLeader(1)
		dead := c.Nodes[victim].Stats().NodeID
		c.Stop(victim)
		c.Wait(func() error {
			for i, n := range c.Nodes {
				if n == nil {
					continue
				}
				for _, r := range n.Router().State().Ranges {
					for _, id := range r.Replicas {
						if id == dead {
							return fmt.Errorf("node %d: partition %d is still to be on node %d", i, r.ID, victim)
						}
					}
				}
			}
			return nil
		})
		c.Wait(func() error {
			for _, n := range c.Nodes {
				if n != nil && n.Controller().Pending() != nil {
					return n.Controller().Pending()
				}
			}
			return nil
		})
		for i := range 40 {
			if out := c.Do((victim+1+i%3)%4, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i) {
				t.Fatalf("k%d is %q", i, out[0].Value)
			}
		}
		time.Sleep(time.Second)
	})
}
