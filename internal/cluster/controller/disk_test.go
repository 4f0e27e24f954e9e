package controller_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// When a node's disk is full, its leaderships move to other nodes, so that writes succeed.
func TestLeadersLeaveFullDisk(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 1)
		var free [3]atomic.Uint64
		c.Tune = func(i int, cfg *node.Config) {
			free[i].Store(1 << 40)
			cfg.DiskFree, cfg.DiskReserveBytes, cfg.KeepLeaders = func() (uint64, error) { return free[i].Load(), nil }, 1<<30, false
		}
		c.OpenAll()
		defer c.Close()
		c.WaitPlaced()
		full := 0
		for i, n := range c.Nodes {
			if n.Replica(1).Leads() {
				full = i
			}
		}
		free[full].Store(0)
		defer free[full].Store(1 << 40) // A store on a full disk is left open.
		c.Wait(func() error {
			for _, r := range c.Nodes[full].Replicas() {
				if r.Leads() {
					return fmt.Errorf("the node with the full disk leads partition %d", r.ID())
				}
			}
			for i := range 20 {
				if out := c.Nodes[(full+1)%3].Router().Do(t.Context(), []op.Op{clustertest.Set(fmt.Sprint("k", i), "1")})[0]; out.Err != nil {
					return out.Err
				}
			}
			return nil
		})
	})
}
