package tso_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A new TSO leader whose wall clock is hours ahead must not advance the timestamps by hours. If all
// nodes were down for hours, their clocks agree and the timestamps do advance.
func TestWrongWallClockIsOutvoted(t *testing.T) {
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
		before := currentTimestamp(t, c)
		wrong := (c.AwaitLeader(fsm.Meta) + 1) % len(c.Nodes)
		clocks[wrong].Set(clustertest.Epoch + 5*time.Hour)
		c.Wait(func() error { return c.Nodes[0].Operator().Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID) })
		c.Wait(func() error {
			if c.Leader(fsm.Meta) != wrong {
				return c.Nodes[0].Operator().Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID)
			}
			return nil
		})
		if leapt := currentTimestamp(t, c) - before; leapt > op.Timestamp(0).Add(time.Hour.Milliseconds()) {
			t.Errorf("time jumped with one node's clock")
		}
		again(3 * time.Hour)
		if leapt := currentTimestamp(t, c) - before; leapt < op.Timestamp(0).Add(2*time.Hour.Milliseconds()) {
			t.Errorf("time did not go on while all nodes were down")
		}
	})
}

// A wall clock that is seconds ahead advances the timestamps no more than any change of leader.
func TestWallClockSecondsAhead(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		var clocks [3]*clock.Skewed
		c.Tune = func(i int, cfg *node.Config) { clocks[i] = cfg.Clock.(*clock.Skewed) }
		c.OpenAll()
		wrong := (c.AwaitLeader(fsm.Meta) + 1) % 3
		clocks[wrong].Set(clustertest.Epoch + 10*time.Second)
		before, began := currentTimestamp(t, c), time.Now()
		c.Wait(func() error {
			if c.Leader(fsm.Meta) == wrong {
				return nil
			}
			return errors.Join(errors.New("another node leads"), c.Nodes[0].Operator().Lead(t.Context(), fsm.Meta, c.Nodes[wrong].Stats().NodeID))
		})
		leapt := currentTimestamp(t, c).UnixMilli() - before.UnixMilli() - time.Since(began).Milliseconds()
		if leapt > 6000 {
			t.Errorf("time jumped by %d ms", leapt)
		}
	})
}

// currentTimestamp returns a fresh timestamp, retrying as needed.
func currentTimestamp(t *testing.T, c *clustertest.Cluster) (ts op.Timestamp) {
	t.Helper()
	c.Wait(func() (err error) { ts, err = c.Nodes[0].Router().Now(t.Context(), 1); return err })
	return ts
}
