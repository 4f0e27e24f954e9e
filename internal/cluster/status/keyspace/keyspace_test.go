package keyspace_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Every node reports the cluster's totals, although none of the five has all partitions.
func TestTotalsOnEveryNode(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 5, 3, func(t *testing.T, c *clustertest.Cluster) {
		base := c.Nodes[0].Router().State().Ranges[0].ID
		soon := clustertest.Now(t, c.Nodes[0]).UnixMilli() + time.Hour.Milliseconds()
		expiries := map[string]int64{}
		write := func(from, to int, expiry int64) {
			var ops []op.Op
			for i := from; i < to; i++ {
				o := clustertest.Set(fmt.Sprint("k", i), "v")
				if expiries[string(o.Key)] = expiry; expiry != 0 {
					o.Expiry = op.Expiry{Mode: op.ExpiryAt, Milli: expiry}
				}
				ops = append(ops, o)
			}
			c.Do(0, ops...)
		}
		check := func(when string) {
			want := fsm.DatabaseCounts{Keys: int64(len(expiries))}
			for _, at := range expiries {
				if at != 0 {
					want.Expiring, want.MeanExpiry = want.Expiring+1, want.MeanExpiry+at
				}
			}
			want.MeanExpiry /= want.Expiring
			c.Wait(func() error {
				var led fsm.DatabaseCounts
				for i, n := range c.Nodes {
					if n == nil {
						continue
					}
					got := n.Keyspace().Cluster(t.Context())[0]
					if off := got.MeanExpiry - want.MeanExpiry; got.Keys != want.Keys || got.Expiring != want.Expiring || off*off > 1 {
						return fmt.Errorf("%s, node %d reports %+v, want %+v", when, i, got, want)
					}
					own := n.Keyspace().Led(t.Context())[0]
					led.Keys, led.Expiring = led.Keys+own.Keys, led.Expiring+own.Expiring
				}
				if led.Keys != want.Keys || led.Expiring != want.Expiring {
					return fmt.Errorf("%s, the leaders report %+v, want %+v", when, led, want)
				}
				return nil
			})
		}
		write(0, 40, 0)
		write(40, 100, soon)
		check("at first")
		write(100, 101, 0)
		for i, n := range c.Nodes {
			if got := n.Keyspace().Cluster(t.Context())[0]; got.Keys != 101 {
				t.Errorf("node %d reports %d keys right after the write of the 101st", i, got.Keys)
			}
		}

		write(30, 50, soon+1500)
		write(90, 100, 0)
		c.Do(0, &op.Delete{Key: []byte("k60")}, &op.Expire{Key: []byte("k61")},
			&op.Set{Key: []byte("brief"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}})
		delete(expiries, "k60")
		expiries["k61"] = 0
		check("after changes")

		child := c.Split(0, base, &op.Position{Slot: 2000})
		check("after a split")
		write(100, 130, soon+7)
		c.Merge(0, base, child)
		check("after a merge")

		c.Stop(1)
		check("without a node")
		write(0, 20, soon+999)
		c.Open(1)
		check("after a restart")
	})
}
