package health

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/cluster/placement"
)

func TestDrainWarning(t *testing.T) {
	const node, zone = "no fault tolerance", "one zone"
	for _, c := range []struct {
		nodes    string // u is up, f full, x down, d draining and r replaced; the first is drained
		zones    string
		replicas int
		want     string
	}{
		{"uuu", "", 3, node},
		{"xuu", "", 3, node},
		{"uuuu", "", 3, ""},
		{"xuuu", "", 3, ""},
		{"uuux", "", 3, node},
		{"uuuf", "", 3, node},
		{"uuud", "", 3, node},
		{"uuuu", "", 1, node},
		{"uuuux", "", 3, ""},
		{"uuuuu", "", 5, ""},
		{"uuuux", "", 5, node},
		{"uuuud", "", 5, ""},
		{"uuuur", "", 5, ""},
		{"uuuu", "aabc", 3, ""},
		{"uuuu", "abbc", 3, zone},
	} {
		r := &Report{Partitions: []Partition{{Replicas: make([]string, 5)}, {ID: 1, Replicas: make([]string, c.replicas)}}}
		r.ZoneTolerance.Tolerant = c.zones != ""
		for i, state := range c.nodes {
			n := Node{ID: fmt.Sprint(i), Status: "active", Up: strings.ContainsRune("udf", state), WritesRefused: state == 'f', Replaced: state == 'r'}
			if state == 'd' {
				n.Status = "draining"
			}
			if c.zones != "" {
				n.Zone = c.zones[i : i+1]
			}
			r.Nodes = append(r.Nodes, n)
		}
		got := r.DrainWarning("0")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestDrainWithoutASpareNode(t *testing.T) {
	for _, c := range []struct {
		name                     string
		change                   func(v *view)
		state, verdict, waitsFor string
	}{
		{"running", func(*view) {}, "up, drained", "healthy", ""},
		{"stopped", func(v *view) { v.stop("n3") }, "down, drained", "degraded", ""},
		{"catching up", func(v *view) { v.groups[1].Voters[2].CaughtUp = false }, "up, drained", "degraded", "catching up on n3"},
		{"leading", func(v *view) { v.groups[1].Leader = "n3" }, "up, draining", "healthy", "draining node n3 (1 group left)"},
		{"needed", func(v *view) { v.stop("n2") }, "up, draining", "degraded", "nodes down: n2; draining node n3 (3 groups left)"},
		{"beside a full disk", func(v *view) { v.fill("n2") }, "up, draining", "degraded", "draining node n3 (3 groups left)"},
		{"full, beside a full disk", func(v *view) { v.fill("n2"); v.fill("n3") }, "disk full, drained", "degraded", "nearly full on n2, n3"},
		{"leaving", func(v *view) { v.state.Nodes[2].Status = placement.Leaving }, "up, leaving", "healthy", "removing node n3 (3 groups left)"},
		{"beside a spare node", func(v *view) { v.addNode("n4", true) }, "up, draining", "healthy", "draining node n3"},
		{"beside a dead node", func(v *view) { v.addNode("n4", false); v.dead = map[string]bool{"n4": true} }, "up, drained", "degraded", "down: n4"},
	} {
		v := healthyView(t, 3)
		v.state.Nodes[2].Status = placement.Draining
		c.change(v)
		r := v.evaluate()
		pending := r.Pending()
		if r.Nodes[2].State() != c.state || string(r.Verdict) != c.verdict || !strings.Contains(pending, c.waitsFor) || (pending == "") != (c.waitsFor == "") {
			t.Errorf("%s: n3 is %q, the verdict is %s, and pending is %q", c.name, r.Nodes[2].State(), r.Verdict, pending)
		}
	}
}

func (v *view) addNode(id string, up bool) {
	v.state.Nodes = append(v.state.Nodes, placement.Node{ID: id, Name: id, PeerAddr: id, Status: placement.Active})
	v.nodes[id] = &Node{Up: up}
}

func TestRemovalOfDeadMembersIsAdvised(t *testing.T) {
	v := healthyView(t, 3)
	v.addNode("n4", false)
	v.addNode("n5", false)
	v.dead = map[string]bool{"n4": true, "n5": true}
	r := v.evaluate()
	if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "NODE LEAVE n4") || !strings.Contains(r.NextStep(), "NODE LEAVE") {
		t.Errorf("the warnings are %q, and the next step is %q", r.Warnings, r.NextStep())
	}
}

func TestMetaGroupWithFewerThanThreeVotersIsPending(t *testing.T) {
	v := healthyView(t, 3)
	v.state.MetaVoters, v.groups[0].Voters = v.state.MetaVoters[:2], v.groups[0].Voters[:2]
	if got := v.evaluate().Pending(); !strings.Contains(got, "the meta group is under-replicated: it has 2 of 3") {
		t.Errorf("pending is %q", got)
	}
}
