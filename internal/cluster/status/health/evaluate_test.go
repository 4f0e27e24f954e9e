package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/op"
)

// healthyView returns a cluster of nodes n1, n2, ... with two partitions, all led by n1.
func healthyView(t *testing.T, size int) *view {
	v := &view{nodes: map[string]*Node{}}
	var members []placement.Node
	for i := range size {
		id := fmt.Sprint("n", i+1)
		members = append(members, placement.Node{ID: id, Name: id, PeerAddr: id, Status: placement.Active})
		v.nodes[id] = &Node{Up: true, Build: "1"}
	}
	var err error
	if v.state, err = placement.New("cluster", members[0], 2, 3); err != nil {
		t.Fatal(err)
	}
	v.state.Version, v.state.Nodes = op.Newest, members
	ids := v.state.Members()
	v.state.MetaVoters = ids[:size-1+size%2]
	for i := range v.state.Ranges {
		v.state.Ranges[i].Replicas = slices.Sorted(slices.Values(slices.Concat(ids, ids)[i : i+min(size, 3)]))
	}
	for i := range 3 {
		g := nodestatus.Group{ID: uint32(i), Leader: "n1", Term: 2}
		assigned, _ := v.assigned(i)
		for _, id := range assigned {
			g.Voters = append(g.Voters, nodestatus.Voter{Node: id, Reachable: true, CaughtUp: true})
		}
		v.groups = append(v.groups, g)
	}
	return v
}

func (v *view) stop(ids ...string) {
	for _, id := range ids {
		v.nodes[id].Up = false
		for i := range v.groups {
			for j := range v.groups[i].Voters {
				if voter := &v.groups[i].Voters[j]; voter.Node == id {
					*voter = nodestatus.Voter{Node: id, Lag: 7}
				}
			}
		}
	}
}

func (v *view) fill(id string) {
	v.nodes[id].WritesRefused = true
	for _, g := range v.groups {
		g.Voters[voterIndex(g.Voters, id)].DiskFull = true
	}
}

// kahuna rollout waits while a partition is under-replicated.
func TestFullDiskIsNoReplica(t *testing.T) {
	v := healthyView(t, 3)
	for i := range v.state.Nodes {
		v.state.Nodes[i].Zone = fmt.Sprint(i)
	}
	v.fill("n2")
	if r := v.evaluate(); !r.Partitions[1].UnderReplicated || r.ZoneTolerance.Tolerant {
		t.Errorf("got %+v and %+v", r.Partitions[1], r.ZoneTolerance)
	}
}

func (v *view) setClockOffset(id string, milli int64) { v.nodes[id].ClockOffsetMilli = &milli }

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		name      string
		nodes     int
		change    func(v *view)
		want      string
		tolerance int
		warning   string
	}{
		{"three nodes", 3, func(*view) {}, "healthy: 3 nodes up, 2 partitions available", 1, ""},
		{"one node", 1, func(*view) {}, "healthy: 1 node up, 2 partitions available", 0, "a single node has no redundancy"},
		{"two nodes", 2, func(*view) {}, "degraded: partition 1 is under-replicated: it has 2 of 3 replicas; 1 other partition also degraded", 0, ""},
		{"node down", 3, func(v *view) { v.stop("n3") }, "degraded: 1 of 3 nodes down: n3", 0, ""},
		{"replica behind", 3, func(v *view) { v.groups[2].Voters[1].CaughtUp = false },
			"degraded: partition 2 has a replica that is catching up on n2", 0, ""},
		{"follower's disk full", 3, func(v *view) { v.fill("n2") }, "degraded: the disk is nearly full on n2", 0, ""},
		{"no progress", 3, func(v *view) { v.groups[2].Stuck = true },
			"unavailable: partition 2 commits nothing: writes wait at its leader n1, with 3 of 3 replicas reachable", 0, ""},
		{"leader's disk full", 1, func(v *view) { v.nodes["n1"].WritesRefused = true },
			"unavailable: partition 1 refuses writes: the disk of its leader n1 is nearly full; 1 other partition also unavailable", 0, "single"},
		{"leader without a majority", 3, func(v *view) { v.stop("n2", "n3") },
			"unavailable: the meta group has no majority: 1 of 3 replicas reachable (n2, n3 down); 2 other partitions also unavailable", 0, ""},
		{"no leader", 3, func(v *view) { v.stop("n3"); v.groups[1] = nodestatus.Group{ID: 1} },
			"unavailable: partition 1 has no leader: 2 of 3 replicas reachable (n3 down)", 0, ""},
		{"blocked log", 3, func(v *view) { v.nodes["n2"].LogBlocked = true }, "healthy: 3 nodes up, 2 partitions available", 1, "n2 drops log lines"},
		{"log volume", 3, func(v *view) { v.nodes["n2"].LogVolume = &LogVolume{} }, "healthy: 3 nodes up, 2 partitions available", 1, ""},
		{"full log volume", 3, func(v *view) { v.nodes["n2"].LogVolume = &LogVolume{Full: true} },
			"healthy: 3 nodes up, 2 partitions available", 1, "the log volume of n2 is full"},
		{"hanging file", 3, func(v *view) { v.nodes["n2"].HangingFiles = []string{"/secret"} },
			"healthy: 3 nodes up, 2 partitions available", 1, "n2 cannot finish reading /secret"},
		{"mixed builds", 3, func(v *view) { v.nodes["n2"].Build = "2" }, "healthy: 3 nodes up, 2 partitions available", 1, "different builds: 1, 2"},
		{"small clock offset", 3, func(v *view) { v.setClockOffset("n2", -200) }, "healthy: 3 nodes up, 2 partitions available", 1, ""},
		{"wrong clock", 3, func(v *view) { v.setClockOffset("n2", -8000) }, "healthy: 3 nodes up, 2 partitions available", 1, "8s behind n2"},
		{"one clock behind", 3, func(v *view) { v.setClockOffset("n2", 60_000) }, "healthy: 3 nodes up, 2 partitions available", 1, "1m ahead of n2; check"},
		{"half of the clocks behind", 4, func(v *view) { v.setClockOffset("n1", 60_000); v.setClockOffset("n2", 60_000) },
			"healthy: 4 nodes up, 2 partitions available", 1, "1m ahead of n2; check"},
		{"cluster time briefly ahead", 3, func(v *view) { v.setClockOffset("n1", 2000); v.setClockOffset("n2", 2000) },
			"healthy: 3 nodes up, 2 partitions available", 1, "cluster time is 2s ahead of the wall clocks"},
		{"half of the mappings", 3, func(v *view) { v.nodes["n2"].Mappings, v.nodes["n2"].MappingsMax = 32765, 65530 },
			"healthy: 3 nodes up, 2 partitions available", 1, "the files of node n2 take 32765 of the 65530 memory mappings"},
		{"cluster time far ahead", 3, func(v *view) { v.setClockOffset("n1", 60_000); v.setClockOffset("n2", 90_000) },
			"degraded: cluster time is 1m ahead of the wall clocks; for the next 2m, TTLs last up to twice as long and absolute times are refused; " +
				"if the clocks are right, wait, or restore a backup with --reset-clock (see docs/operations/clocks.md)", 1, ""},
		{"cluster time far ahead, and a node down", 3, func(v *view) { v.setClockOffset("n1", 60_000); v.setClockOffset("n2", 60_000); v.stop("n3") },
			"degraded: 1 of 3 nodes down: n3", 0, "cluster time is 1m ahead of the wall clocks"},
	} {
		v := healthyView(t, c.nodes)
		c.change(v)
		r := v.evaluate()
		if got := fmt.Sprintf("%s: %s", r.Verdict, r.Reason); got != c.want || r.FaultTolerance != c.tolerance {
			t.Errorf("%s: got %q with tolerance %d, want %q with %d", c.name, got, r.FaultTolerance, c.want, c.tolerance)
		}
		if got := strings.Join(r.Warnings, "; "); !strings.Contains(got, c.warning) || (got == "") != (c.warning == "") {
			t.Errorf("%s: the warnings are %q, want %q", c.name, got, c.warning)
		}
		if want := strings.Contains(c.want, "meta group"); r.Stale != want {
			t.Errorf("%s: Stale is %v", c.name, r.Stale)
		}
	}
}

func TestNodeCounts(t *testing.T) {
	v := healthyView(t, 3)
	v.stop("n3")
	var got []string
	for _, n := range v.evaluate().Nodes {
		got = append(got, fmt.Sprint(n.Name, " ", n.State(), " ", n.Leaders, n.Replicas, n.Lag))
	}
	if want := []string{"n1 up 2 2 0", "n2 up 0 2 0", "n3 down 0 2 7"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEvents(t *testing.T) {
	var log eventLog
	log.observe(healthyView(t, 3), 1)
	log.observe(healthyView(t, 3), 2)
	if len(log.events) > 0 {
		t.Fatalf("an unchanged cluster has events: %v", log.events)
	}
	v := healthyView(t, 3)
	v.stop("n1")
	v.groups[1].Leader, v.groups[1].Term = "n2", 3
	v.groups[2] = nodestatus.Group{ID: 2}
	v.state.Ranges[1].To = op.Position{Slot: 9000}
	v.state.Ranges = append(v.state.Ranges, placement.Range{ID: 3, From: op.Position{Slot: 9000}})
	log.observe(v, 3)
	v = healthyView(t, 3)
	v.groups[2].Term = 4
	v.state.Ranges[0].Replicas = []string{"n1", "n2"}
	log.observe(v, 4)
	var got []string
	for _, e := range log.events {
		got = append(got, e.Text)
	}
	want := []string{
		"partition 3 split off partition 2 at slot 9000", "node n1 stopped responding", "n2 became the leader of partition 1",
		"removing the replica of partition 1 from n3", "partition 3 merged into partition 2", "node n1 is responding",
		"n1 became the leader of partition 2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for range 2 * eventsMax {
		log.add("node", "filler")
	}
	if len(log.events) != eventsMax {
		t.Errorf("the log holds %d events", len(log.events))
	}
}

func TestTrafficIsBoundedAndCombined(t *testing.T) {
	var a, b trafficLog
	now := time.Unix(1000, 0)
	for range 500 {
		now = now.Add(SampleInterval)
		a.add(Traffic{Commands: 10, Errors: 2, P99Micro: 5}, now)
		b.add(Traffic{Commands: 30, P99Micro: 9}, now.Add(time.Millisecond))
	}
	if want := int(TrafficWindow / SampleInterval); len(a.samples) != want {
		t.Errorf("the log holds %d samples, want %d", len(a.samples), want)
	}
	until := now.Add(-SampleInterval).UnixMilli()
	all := combine([][]Sample{a.samples, b.samples}, until)
	if got, want := all[len(all)-1], (Sample{Time: until, CommandsPerSec: 20, ErrorsPerSec: 1, P99Micro: 9}); got != want {
		t.Errorf("the last sample is %+v, want %+v", got, want)
	}
}

func TestCaughtUp(t *testing.T) {
	for _, c := range []struct {
		name   string
		nodes  int
		change func(v *view)
		want   bool
	}{
		{"healthy", 3, func(*view) {}, true},
		{"too few nodes", 2, func(*view) {}, true},
		{"too few nodes, one behind", 2, func(v *view) { v.groups[1].Voters[1].CaughtUp = false }, false},
		{"node down", 3, func(v *view) { v.stop("n3") }, false},
		{"replicas to add", 4, func(v *view) { v.state.Replication = 5 }, false},
	} {
		v := healthyView(t, c.nodes)
		c.change(v)
		if r := v.evaluate(); r.CaughtUp != c.want {
			t.Errorf("%s: CaughtUp is %v for %q", c.name, r.CaughtUp, r.Reason)
		}
	}
}
