package placement

import (
	"flag"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

var (
	largeNodes  = flag.Int("large-nodes", 100, "nodes of the large cluster that is simulated")
	largeRanges = flag.Int("large-partitions", 3000, "its partitions")
)

// newLarge returns a large cluster. Its ranges are cut within slots, so it can have more partitions
// than slots.
func newLarge(t *testing.T) *cluster {
	each := (*largeRanges + op.Slots - 1) / op.Slots
	c := newCluster(t, 1, *largeNodes, 5, *largeRanges/each, 3)
	c.edit(func(s *State) error {
		var ranges []Range
		for _, r := range s.Ranges {
			for i := 1; i < each; i++ {
				part := r
				r.From = op.Position{Slot: r.From.Slot, Name: []byte{byte(i)}}
				part.To = r.From
				part.ID, s.NextID = s.NextID, s.NextID+1
				ranges = append(ranges, part)
				c.found(part.ID, s.RangeGoal(&part))
			}
			ranges = append(ranges, r)
		}
		s.Ranges = ranges
		return s.Validate()
	})
	return c
}

// In a large cluster with five zones, 1% of the nodes die, 1% drain and 3% join. The cluster must
// converge within the limits, and move no more replicas than those nodes lose or gain. For the full
// size, run:
//
//	go test ./internal/cluster/placement -run TestLargeCluster -large-nodes 1000 -large-partitions 100000 -v
func TestLargeCluster(t *testing.T) {
	longtest.SkipIfShort(t)
	c := newLarge(t)
	c.limits.ChangesAtOnce, c.limits.CopyBytesPerSec = *largeNodes, 1<<40 // Scaled to the cluster.
	few := max(1, *largeNodes/100)
	var victims []string // No two of them share a partition.
	for i, id := range c.s.Members() {
		if i%(*largeNodes/(2*few)) == 0 {
			victims = append(victims, id)
		}
	}
	for _, id := range victims[:few] {
		c.down[id] = time.Hour
	}
	for _, id := range victims[few : 2*few] {
		c.edit(func(s *State) error { return s.SetStatus(id, Draining) })
	}
	for range 3 * few {
		c.join("")
	}
	passes, total, longest, moves := 0, time.Duration(0), time.Duration(0), 0
	for quiet := 0; quiet < 5; passes++ {
		c.tick()
		reports := c.reports()
		start := time.Now()
		decisions := Plan(c.s, reports, c.now, c.limits)
		took := time.Since(start)
		total, longest = total+took, max(longest, took)
		c.do(decisions)
		moves += len(slices.DeleteFunc(decisions, func(s Decision) bool { return s.Kind != SetReplicas }))
		if quiet++; len(decisions) > 0 || c.inFlight() > 0 {
			quiet = 0
		}
		if passes > 2000 {
			t.Fatalf("no end: %v", c.made)
		}
	}
	t.Logf("%d nodes, %d partitions: %d passes, %v each, %v at most; %d replicas moved: %v", len(c.s.Members()), len(c.s.Ranges), passes,
		total/time.Duration(passes), longest, moves, c.made)
	if share := 3 * len(c.s.Ranges) * 6 * few / *largeNodes; moves < share/12 || moves > 2*share {
		t.Errorf("%d replicas were moved", moves)
	}
	replicas, _ := c.counts()
	for _, id := range victims[:2*few] {
		if replicas[id] > 0 {
			t.Errorf("%s has %d replicas", id, replicas[id])
		}
	}
}
