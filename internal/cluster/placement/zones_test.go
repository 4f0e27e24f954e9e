package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kahuna/internal/state/fsm"
)

// inZones returns a settled cluster whose nodes have joined one at a time. Each letter of zones is the zone of a node.
func inZones(t testing.TB, seed uint64, zones string, partitions, replication int) *cluster {
	c := newCluster(t, seed, 1, 0, partitions, replication)
	c.s.Nodes[0].Zone = zones[:1]
	for i, zone := range zones[1:] {
		id := fmt.Sprintf("n%02d", i+1)
		c.edit(func(s *State) error { return s.Join(Node{ID: id, PeerAddr: "addr-" + id, Zone: string(zone)}) })
		c.settle()
	}
	return c
}

// voteZones returns the zone of each target voter of a group, sorted.
func (c *cluster) voteZones(id uint32) string {
	voters := c.s.MetaVoters
	if id != fsm.Meta {
		voters = c.s.FindRange(id).Replicas
	}
	var zones []byte
	for _, node := range voters {
		zones = append(zones, c.s.Node(node).Zone[0])
	}
	slices.Sort(zones)
	return string(zones)
}

// outage keeps the nodes down for so long that they count as dead, and lets the cluster settle.
func (c *cluster) outage(down func(*Node) bool) {
	for i := range c.s.Nodes {
		if down(&c.s.Nodes[i]) {
			c.down[c.s.Nodes[i].ID] = time.Hour
		}
	}
	c.settle()
}

func TestVotesAreSpreadOverZones(t *testing.T) {
	for _, tc := range []struct {
		zones           string
		replication     int
		meta, partition string
	}{
		{"aaabbc", 3, "aabbc", "abc"},
		{"aaabbc", 5, "aabbc", "aabbc"},
		{"aaabc", 3, "abc", "abc"},
		{"aaabc", 5, "aaabc", "aaabc"},
		{"aaabb", 4, "aabb", "aabb"},
		{"aaabbb", 2, "aabb", "ab"},
		{"aab", 2, "ab", "ab"},
		{"aaaabbb", 6, "aaabbb", "aaabbb"},
		{"aaab", 4, "aab", "aaab"},
	} {
		c := inZones(t, 1, tc.zones, 1, tc.replication)
		what := fmt.Sprintf("%s with factor %d", tc.zones, tc.replication)
		expect(t, what, c.voteZones(fsm.Meta)+" "+c.voteZones(1), tc.meta+" "+tc.partition)
		if err := c.s.Complete(); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// A dead voter of one of two sites is replaced only within its site.
func TestRepairKeepsTwoSitesEven(t *testing.T) {
	c := inZones(t, 1, "aaabb", 1, 4)
	c.outage(func(n *Node) bool { return n.ID == "n04" })
	expect(t, "without a spare node", c.voteZones(fsm.Meta)+" "+c.voteZones(1), "aabb aabb")
	c.edit(func(s *State) error { return s.Join(Node{ID: "n05", PeerAddr: "addr-n05", Zone: "b"}) })
	c.settle()
	expect(t, "with one", c.voteZones(fsm.Meta)+" "+c.voteZones(1), "aabb aabb")
	if groups := c.s.groupsOf("n04"); groups > 0 {
		t.Errorf("the dead node is in %d groups", groups)
	}
}

// Random nodes join in a random order, a zone or some nodes are away for long, and the leader zones change.
func TestZoneSimulation(t *testing.T) {
	for seed := range uint64(*seeds) {
		rnd := rand.New(rand.NewPCG(seed, 4))
		letters, zones := "abcdef"[:2+rnd.IntN(5)], ""
		for range 3 + rnd.IntN(7) {
			zones += string(letters[rnd.IntN(len(letters))])
		}
		c := inZones(t, seed, zones, 1+rnd.IntN(2)*rnd.IntN(8), 2+rnd.IntN(4))
		what := fmt.Sprintf("seed %d, %s with factor %d", seed, zones, c.s.Replication)
		c.checkZones(what + ", after joining")

		c.edit(func(s *State) error {
			for _, i := range rnd.Perm(len(letters))[:rnd.IntN(3)] {
				s.LeaderZones = append(s.LeaderZones, letters[i:i+1])
			}
			return nil
		})
		lost := string(zones[rnd.IntN(len(zones))])
		c.outage(func(n *Node) bool { return n.Zone == lost && (seed%2 == 0 || rnd.IntN(2) == 0) })
		clear(c.down)
		c.conditions[c.someNode(func(*Node) bool { return true })] = Condition{SlowDisk: seed%3 == 0}
		c.settle()
		c.checkZones(what + ", after an outage")
	}
}

// checkZones checks a settled cluster in which all nodes are live.
func (c *cluster) checkZones(what string) {
	sizes := c.s.ActiveZones()
	for _, id := range c.ids {
		g, zones, votes := c.groups[id], c.voteZones(id), ZoneSizes{}
		for _, zone := range zones {
			votes[string(zone)]++
		}
		for zone, n := range votes {
			if sizes.Tolerates(len(zones)) && len(zones)-n < quorum(len(zones)) || sizes.Halves(len(zones)) && 2*n > len(zones) {
				c.t.Fatalf("%s: group %d has the votes %s, and depends on %s", what, id, zones, zone)
			}
		}
		if id == fsm.Meta && sizes.Tolerates(c.s.Replication) && !sizes.Tolerates(len(zones)) {
			c.t.Fatalf("%s: only the meta group, with the votes %s, depends on a zone", what, zones)
		}
		if len(c.s.LeaderZones) > 0 && sizes[c.s.LeaderZones[0]] > 0 && votes[c.s.LeaderZones[0]] == 0 {
			c.t.Fatalf("%s: group %d has the votes %s, and the leader zones are %v", what, id, zones, c.s.LeaderZones)
		}
		rank := func(node string) Rank { return c.s.Rank(node, c.conditions[node]) }
		for _, m := range g.conf {
			if m.Voter && len(zones) > 2 && rank(m.ID).Compare(rank(g.leader)) < 0 {
				c.t.Fatalf("%s: %s leads group %d, although %s has a better rank", what, g.leader, id, m.ID)
			}
		}
	}
	if only := c.groups[1]; len(c.s.Ranges) == 1 && len(c.s.MetaVoters) >= c.s.Replication && only.leader != c.groups[fsm.Meta].leader &&
		c.s.Replication > 2 {
		c.t.Fatalf("%s: %s leads the only partition, and the meta group is %+v", what, only.leader, c.groups[fsm.Meta])
	}
	terms := fmt.Sprint(c.terms)
	for range 5 {
		if c.tick(); c.plan() > 0 || fmt.Sprint(c.terms) != terms {
			c.t.Fatalf("%s: the cluster does not rest", what)
		}
	}
}
