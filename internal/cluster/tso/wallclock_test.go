package tso_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/disktest"
	"kahuna/internal/cluster/clustertest"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A node whose wall clock is hours ahead comes to lead the cluster's clock: what lasts an hour must not expire by that. When all nodes were
// down for hours, their clocks agree, and it does.
func TestAWrongWallClockIsOutvoted(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		clocks := make([]*clock.Skewed, len(c.Nodes))
		again := func(off time.Duration) {
			for i := range c.Nodes {
				c.Stop(i)
			}
			for i := range c.Nodes {
				cfg := c.Config(i)
				clocks[i] = cfg.Clock.(*clock.Skewed)
				clocks[i].Set(clustertest.Epoch + off)
				c.OpenWith(i, cfg)
			}
			c.WaitPlaced()
		}
		again(0)
		before := present(t, c)
		wrong := (c.AwaitLeader(fsm.Meta) + 1) % len(c.Nodes)
		clocks[wrong].Set(clustertest.Epoch + 5*time.Hour)
		c.Wait(func() error { return c.Nodes[0].Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID) })
		c.Wait(func() error {
			if c.Leader(fsm.Meta) != wrong {
				return c.Nodes[0].Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID)
			}
			return nil
		})
		if leapt := present(t, c) - before; leapt > op.Timestamp(0).Add(time.Hour.Milliseconds()) {
			t.Errorf("time leapt with one node's clock")
		}
		again(3 * time.Hour)
		if leapt := present(t, c) - before; leapt < op.Timestamp(0).Add(2*time.Hour.Milliseconds()) {
			t.Errorf("time did not go on while all nodes were down")
		}
	})
}

// A clock that is some seconds ahead takes the cluster with it no further than a change of its leader does anyway.
func TestAWallClockThatIsSecondsAhead(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		var clocks [3]*clock.Skewed
		c.Tune = func(i int, cfg *cluster.Config) { clocks[i] = cfg.Clock.(*clock.Skewed) }
		c.OpenAll()
		wrong := (c.AwaitLeader(fsm.Meta) + 1) % 3
		clocks[wrong].Set(clustertest.Epoch + 10*time.Second)
		before, began := present(t, c), time.Now()
		c.Wait(func() error {
			if c.Leader(fsm.Meta) == wrong {
				return nil
			}
			return errors.Join(errors.New("another one leads"), c.Nodes[0].Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID))
		})
		leapt := present(t, c).UnixMilli() - before.UnixMilli() - time.Since(began).Milliseconds()
		if leapt > 6000 {
			t.Errorf("time leapt by %d ms", leapt)
		}
	})
}

// present is a timestamp.
func present(t *testing.T, c *clustertest.Cluster) (ts op.Timestamp) {
	t.Helper()
	c.Wait(func() (err error) { ts, err = c.Nodes[0].Router().Now(t.Context(), 1); return err })
	return ts
}
