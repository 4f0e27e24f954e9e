package node_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// A follower with a full disk forwards writes only while the other two nodes can commit them alone.
func TestFullNodeRefusesWritesWhileAMemberIsDown(t *testing.T) {
	const reserve = 16 << 30
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free [3]atomic.Uint64
		c := clustertest.New(t, dir, len(free), 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) {
			free[i].Store(2 * reserve)
			cfg.DiskFree = func() (uint64, error) { return free[i].Load(), nil }
			cfg.DiskReserveBytes = reserve
			cfg.KeepLeaders = true
		}
		c.OpenAll()
		leader := c.AwaitLeader(1)
		full, down := (leader+1)%3, (leader+2)%3
		free[full].Store(reserve - 1)
		time.Sleep(5 * time.Second)
		c.Do(full, clustertest.Set("k", "forwarded"))

		c.Stop(down)
		time.Sleep(10 * time.Second)
		if now := c.Leader(1); now != leader {
			t.Fatalf("the leadership has moved from node %d to node %d", leader, now)
		}
		err := c.Nodes[full].Router().Do(t.Context(), []op.Op{clustertest.Set("k", "refused")})[0].Err
		if !errors.Is(err, router.ErrTryAgain) || !strings.Contains(err.Error(), "the disk is nearly full") {
			t.Errorf("the write returns %v, want a refusal for the full disk", err)
		}
		if got := c.Do(full, clustertest.Get("k"))[0].Value; string(got) != "forwarded" {
			t.Errorf("the key is %q after the refused write", got)
		}

		c.Open(down)
		c.WaitReady(down)
		time.Sleep(5 * time.Second)
		c.Do(full, clustertest.Set("k", "forwarded again"))
	})
}
