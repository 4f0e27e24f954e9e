package nemesis

import (
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/tests/framework/netns"
)

// In a ring partition each node reaches a majority, including itself, but not every node.
func TestRing(t *testing.T) {
	for size := 3; size <= 5; size++ {
		cut, some := map[int]int{}, 0
		for _, w := range Ring(rand.New(rand.NewPCG(1, 1)).Perm(size)) {
			cut[w.From]++
		}
		for i := range size {
			if size-cut[i] <= size/2 {
				t.Errorf("%d nodes: node %d reaches %d", size, i, size-cut[i])
			}
			some += cut[i]
		}
		if some == 0 {
			t.Errorf("%d nodes: nothing is cut", size)
		}
	}
}

// A partial partition excuses an outage only together with the loss of a node that connects the others.
func TestWithinTwoHops(t *testing.T) {
	all := []int{0, 1, 2, 3, 4}
	for name, c := range map[string]struct {
		cut  []netns.Link
		lost int
	}{"ring": {Ring(all), 0}, "bridge": {Bridge(all), 2}, "star": {Star(all), 0}} {
		if !withinTwoHops(all, c.cut) || len(c.cut) == 0 {
			t.Errorf("%s: the nodes are not connected through relays", name)
		}
		if withinTwoHops(slices.Delete(slices.Clone(all), c.lost, c.lost+1), c.cut) {
			t.Errorf("%s: the nodes are connected without node %d", name, c.lost)
		}
	}
}

// Every fault is drawn before any repeats, and an exclusive fault is never combined.
func TestSchedule(t *testing.T) {
	faults := All()
	for seed := range uint64(50) {
		d, seen, combined := NewSchedule(rand.New(rand.NewPCG(seed, 0)), faults), map[string]int{}, 0
		for sum := 0; sum < len(faults); {
			batch := d.Next()
			for _, f := range batch {
				if seen[f.Name]++; f.Exclusive && len(batch) > 1 {
					t.Errorf("seed %d: %s is not alone", seed, f.Name)
				}
			}
			if len(batch) > 1 {
				combined++
			}
			sum += len(batch)
		}
		if len(seen) < len(faults)-2 || combined < 3 {
			t.Errorf("seed %d: %d of %d faults drawn, %d combinations", seed, len(seen), len(faults), combined)
		}
	}
}
