package scale

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// In both sizes, a node has too many peers to poll them all.
const smallNodes, largeNodes = 10, 20

// checkIdleGrowth returns an error if an idle node of the large cluster costs much more than one of
// the small cluster. A cost that is proportional to the number of nodes doubles.
func checkIdleGrowth(small, large cost) error {
	var errs []error
	for _, m := range []struct {
		name      string
		amount    func(traffic) int
		growthMax float64
	}{
		{"calls", func(t traffic) int { return t.total().calls }, 1.4},
		{"bytes", func(t traffic) int { return t.total().bytes }, 1.4},
		{"links", traffic.links, 1.9}, // In the small cluster, more of a node's groups share a link.
	} {
		a, b := float64(m.amount(small.traffic))/smallNodes, float64(m.amount(large.traffic))/largeNodes
		if a == 0 || b > m.growthMax*a {
			errs = append(errs, fmt.Errorf("%s per idle node: %.1f at %d nodes and %.1f at %d", m.name, a, smallNodes, b, largeNodes))
		}
	}
	return errors.Join(errs...)
}

// bound limits the cost of one operation.
type bound struct{ calls, bytes, entries float64 }

// bounds are by index in workloads, for 16 clients per node. They are at least twice the cost at
// 100 nodes.
var bounds = []bound{{3, 1300, 0.5}, {2.5, 500, 0.05}, {10, 4000, 1}}

func (b bound) check(c cost) error {
	total := c.traffic.total()
	got := bound{c.per(total.calls), c.per(total.bytes), c.per(c.entries)}
	if got.calls == 0 || got.calls > b.calls || got.bytes > b.bytes || got.entries > b.entries {
		return fmt.Errorf("an operation costs %+v, want at most %+v", got, b)
	}
	return nil
}

func TestCostDoesNotGrow(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	const seconds = 5
	var small cost
	run(t, shape{nodes: smallNodes, partitions: smallNodes}, func(c *cluster) { small = c.idle(seconds) })
	run(t, shape{nodes: largeNodes, partitions: largeNodes}, func(c *cluster) {
		// Negative control: without summaries, every node polls all others.
		c.meter.noSummaries.Store(true)
		time.Sleep(5 * time.Second)
		if checkIdleGrowth(small, c.idle(seconds)) == nil {
			t.Error("the check accepts polls between all pairs of nodes")
		}
		c.meter.noSummaries.Store(false)
		time.Sleep(3 * time.Second) // Each node fetches a summary.
		if err := checkIdleGrowth(small, c.idle(seconds)); err != nil {
			t.Error(err)
		}

		for i, w := range workloads {
			if err := bounds[i].check(c.load(w, 16, 4)); err != nil {
				t.Errorf("%s: %v", w.name, err)
			}
		}
		// Negative control: counting the keys of the cluster calls every node.
		broadcast := workload{"count", func(ctx context.Context, _ *client) error {
			c.Nodes[0].Keyspace().Cluster(ctx)
			return nil
		}}
		cost := c.load(broadcast, 1, 1)
		for i, w := range workloads {
			if bounds[i].check(cost) == nil {
				t.Errorf("the bound of %s accepts a call to every node", w.name)
			}
		}
	})
}
