package scale

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// workload is one kind of operation.
type workload struct {
	name string
	do   func(context.Context, *client) error
}

// workloads are in an order in which GET finds the keys of SET.
var workloads = []workload{
	{"`SET`", func(ctx context.Context, c *client) error {
		return c.router.Do(ctx, []op.Op{clustertest.Set(c.key(), value)})[0].Err
	}},
	{"`GET`", func(ctx context.Context, c *client) error {
		key := c.key()
		out := c.router.Do(ctx, []op.Op{clustertest.Get(key)})[0]
		if out.Err == nil && string(out.Value) != value {
			return fmt.Errorf("key %s has the value %q", key, out.Value)
		}
		return out.Err
	}},
	{"Transaction", func(ctx context.Context, c *client) error {
		a, b := clustertest.Set(c.key(), value), clustertest.Set(c.key(), value)
		for c.router.Partition(a.Target()) == c.router.Partition(b.Target()) {
			b = clustertest.Set(c.key(), value)
		}
		_, _, err := c.coord.Atomic(ctx, []op.Op{a, b}, nil)
		return err
	}},
}

var value = strings.Repeat("v", 128)

// client sends one operation at a time to one node.
type client struct {
	router *router.Router
	coord  *coord.Coordinator
	rng    *rand.Rand
}

// key returns a key in a random partition that no other client uses.
func (c *client) key() string { return fmt.Sprintf("%016x", c.rng.Uint64()) }

// cleanupTime lets the delayed appends and the clean-up of transactions count for their workload.
const cleanupTime = 50 * time.Millisecond

// load measures a workload with the given clients on every node and operations per client.
func (c *cluster) load(w workload, clients, ops int) cost {
	var coords []*coord.Coordinator
	for _, n := range c.Nodes {
		co := coord.New(n.Router(), coord.DefaultOptions())
		defer co.Close()
		coords = append(coords, co)
	}
	return c.measure(func() int {
		var running sync.WaitGroup
		for i := range c.nodes * clients {
			cl := &client{c.Nodes[i%c.nodes].Router(), coords[i%c.nodes], rand.New(rand.NewPCG(1, uint64(i)))}
			running.Go(func() {
				for range ops {
					if err := w.do(c.t.Context(), cl); err != nil {
						c.t.Errorf("%s at node %d: %v", w.name, i%c.nodes, err)
						return
					}
				}
			})
		}
		running.Wait()
		time.Sleep(cleanupTime)
		return c.nodes * clients * ops
	})
}
