package controller_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// The cluster merges small, idle neighbors down to one partition per node and keeps every key. With
// merging disabled, the partitions stay.
func TestAutomaticMerge(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	for _, after := range []time.Duration{30 * time.Second, 0} {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, dir, 3, 1, 1)
			c.Tune = func(_ int, cfg *node.Config) {
				cfg.Limits.MergeAfter, cfg.Limits.Cooldown = after, 10*time.Second
			}
			defer c.Close()
			c.OpenAll()
			n := c.NewKeys()
			n.Write(0, 60, "k%d")
			for _, slot := range []uint16{12000, 8000, 4000, 2000} {
				id := c.Nodes[0].Router().State().Ranges[0].ID
				p := *clustertest.Position("x")
				p.Slot, p.Name = slot, nil
				c.Split(0, id, &p)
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
			n.Check(1)
			c.CheckReplicas()
			if all := len(c.Nodes[0].Router().State().Ranges); all != 3 {
				t.Errorf("%d partitions", all)
			}
		})
	}
}

// The cluster splits a partition under sustained load, gives the halves different leaders, and
// keeps every key.
func TestAutomaticSplit(t *testing.T) {
	longtest.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, disktest.Dir(t), 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Limits.SplitLoad, cfg.Limits.SplitAfter, cfg.Limits.SplitBytes = 100, 15*time.Second, 0
			cfg.Limits.LoadAlone = true
		}
		defer c.Close()
		c.OpenAll()
		const names = 256
		set := func() {
			ops := make([]op.Op, names)
			for i := range ops {
				ops[i] = &op.Set{Key: fmt.Appendf(nil, "name-%d", i), Value: []byte("v")}
			}
			c.Do(0, ops...)
			time.Sleep(time.Second)
		}
		c.Wait(func() error {
			set()
			ranges := c.Nodes[0].Router().State().Ranges
			leaders := map[int]bool{}
			for i := range ranges {
				leaders[c.Leader(ranges[i].ID)] = true
			}
			if len(ranges) < 2 || len(leaders) < 2 || leaders[-1] {
				return fmt.Errorf("%d partitions, led by %v", len(ranges), leaders)
			}
			return nil
		})
		for i := range names {
			if out := c.Do(1, &op.Get{Key: fmt.Appendf(nil, "name-%d", i)})[0]; !out.Found || string(out.Value) != "v" {
				t.Fatalf("name-%d: %+v", i, out)
			}
		}
	})
}

// Waits for a core saturate the leader for a while. The split that they cause is undone although the load stays.
func TestSplitIsUndoneAfterTheWaits(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	synctest.Test(t, func(t *testing.T) {
		const crowdedFor = 100 * time.Second
		c, began := clustertest.New(t, disktest.Dir(t), 3, 1, 1), time.Now()
		c.Tune = func(i int, cfg *node.Config) {
			cfg.Limits.MergeAfter, cfg.KeepLeaders = 10*time.Second, true
			cfg.RoutingClients = func() bool { return true }
			cfg.CPU = func() (used, waited time.Duration, cores int) {
				return time.Since(began) / 5, min(time.Since(began), crowdedFor), 1 + 9*i // Only node 0 is short of CPU.
			}
		}
		defer c.Close()
		c.OpenAll()
		reads := make([]op.Op, 500)
		for i := range reads {
			reads[i] = &op.Get{Key: fmt.Append(nil, i)}
		}
		for _, want := range []int{2, 1} {
			for len(c.Nodes[0].Router().State().Ranges) != want {
				if time.Since(began) > 6*time.Minute {
					t.Fatalf("the cluster has not reached %d partitions", want)
				}
				c.Do(0, reads...)
				time.Sleep(time.Second)
			}
		}
		if after := time.Since(began) - crowdedFor; after < 80*time.Second {
			t.Errorf("the merge came only %v after the waits", after)
		}
	})
}
