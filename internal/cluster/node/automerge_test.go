package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/disktest"
	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/clustertest"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
)

// The cluster merges small, idle neighbors down to one partition per node and keeps every key. With
// merging disabled, the partitions stay.
func TestMergesByItselfWhenCold(t *testing.T) {
	longtest.Mark(t)
	for _, after := range []time.Duration{30 * time.Second, 0} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, dir, 3, 1, 1)
			c.Tune = func(_ int, cfg *cluster.Config) {
				cfg.Limits = placement.DefaultLimits()
				cfg.Limits.MergeAfter, cfg.Limits.RestFor = after, 10*time.Second
			}
			defer c.Close()
			c.OpenAll()
			n := &names{t: t, c: c}
			n.write(0, 60, "k%d")
			for _, slot := range []uint16{12000, 8000, 4000, 2000} {
				id := c.Nodes[0].Router().State().Ranges[0].ID
				p := *position("x")
				p.Slot, p.Name = slot, nil
				split(t, c, 0, id, &p)
			}
			if after == 0 {
				time.Sleep(2 * time.Minute)
				if all := len(c.Nodes[0].Router().State().Ranges); all != 5 {
					t.Errorf("%d partitions", all)
				}
				return
			}
			c.Wait(func() error {
				time.Sleep(time.Second)
				if s := c.Nodes[0].Router().State(); len(s.Ranges) > 3 || len(s.Changes) > 0 {
					return fmt.Errorf("%d partitions, %d changes", len(s.Ranges), len(s.Changes))
				}
				return nil
			})
			n.check(1)
			sameEverywhere(t, c)
			if all := len(c.Nodes[0].Router().State().Ranges); all != 3 {
				t.Errorf("%d partitions", all)
			}
		})
	}
}
