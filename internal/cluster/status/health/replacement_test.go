package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
)

// replacedView returns a cluster of three in which a node with the ID "new" has just taken the name and the
// address of n3.
func replacedView(t *testing.T) *view {
	v := healthyView(t, 3)
	v.stop("n3")
	if err := v.state.Join(placement.Node{ID: "new", Name: "n3", PeerAddr: "n3"}); err != nil {
		t.Fatal(err)
	}
	v.nodes["new"] = &Node{Up: true, Build: "1"}
	v.state = markReplaced(v.state)
	return v
}

// assign sets the nodes that the planner has chosen for the i-th group.
func (v *view) assign(i int, ids ...string) {
	if i == 0 {
		v.state.MetaVoters = ids
	} else {
		v.state.Ranges[i-1].Replicas = ids
	}
}

// restore makes a node the third voter of the i-th group, or removes that voter if id is empty.
func (v *view) restore(i int, id string) {
	g := &v.groups[i]
	g.Voters = g.Voters[:2]
	v.assign(i, "n1", "n2")
	if id != "" {
		g.Voters = append(g.Voters, nodestatus.Voter{Node: id, Reachable: true, CaughtUp: true})
		v.assign(i, "n1", "n2", id)
	}
}

func TestReplacedDiskIsShownWithItsProgress(t *testing.T) {
	v := replacedView(t)
	v.restore(0, "new")
	v.assign(1, "n1", "n2", "new")
	v.state.Changes = []placement.Change{{Kind: placement.SetReplicas, Range: 1, From: "n3", To: "new"}}
	v.groups[0].Bytes, v.groups[1].Bytes, v.groups[2].Bytes = 1<<20, 2<<20, 3<<20
	v.nodes["new"].CopiedBytes = 1 << 20
	r := v.evaluate()
	const progress = "1 of 3 replicas restored, the rest hold about 5.0 MiB, 1.0 MiB received so far"
	for _, c := range [][2]string{
		{fmt.Sprint(r.Verdict, ": ", r.Reason), "degraded: the disk of n3 was replaced: " + progress},
		{strings.Join(r.Operations, "; "), "filling the replaced disk of n3: " + progress + "; moving a replica of partition 1 from n3 (replaced) to n3"},
		{r.Partitions[1].Problem, "is under-replicated: 2 of 3 replicas reachable (the disk of n3 was replaced)"},
		{fmt.Sprint(r.Nodes[2].Name, " ", r.Nodes[2].State(), ", ", r.Nodes[3].Name, " ", r.Nodes[3].State()), "n3 up, n3 (replaced) leaving"},
		{fmt.Sprint(r.Warnings, r.NodesDown(), r.NodeCount(), r.CaughtUp), "[] [] 3 false"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
	if step := r.NextStep(); !strings.Contains(step, "KahunaDiskReplaced") {
		t.Errorf("the next step is %q", step)
	}
}

func TestEmptyNodeIsReadyOnceItsClusterCanLoseAnother(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(v *view) // to a cluster in which only the last partition is not restored
		ready  bool
	}{
		{"the planner has not chosen yet", func(*view) {}, false},
		{"the copy is running", func(v *view) { v.assign(2, "n1", "n2", "new") }, false},
		{"the copy goes to another node", func(v *view) { v.assign(2, "n1", "n2", "other") }, false},
		{"the old voter was dropped first", func(v *view) { v.restore(2, "") }, false},
		{"the copy is about to vote", func(v *view) { v.restore(2, ""); v.assign(2, "n1", "n2", "new") }, false},
		{"the meta group lacks a voter", func(v *view) { v.restore(2, "new"); v.restore(0, "") }, false},
		{"the copy replaces a node that is down elsewhere", func(v *view) {
			v.groups[2].Voters[2].Node = "dead"
			v.assign(2, "n1", "n2", "new")
		}, false},
		{"the copy only balances", func(v *view) { v.restore(2, "other"); v.assign(2, "n1", "n2", "new") }, true},
		{"another node has supplied the replica", func(v *view) { v.restore(2, "other") }, true},
		{"the partition has lost its majority", func(v *view) { v.nodes["n2"].Up = false }, true},
		{"the copy votes", func(v *view) { v.restore(2, "new") }, true},
	} {
		v := replacedView(t)
		v.restore(0, "new")
		v.restore(1, "new")
		c.change(v)
		if err := v.checkCaughtUp("new"); (err == nil) != c.ready {
			t.Errorf("%s: %v", c.name, err)
		}
		if err := v.checkCaughtUp("n1"); err != nil {
			t.Errorf("%s: a node with its disk is not ready: %v", c.name, err)
		}
	}
}

func TestTwoVotersWaitForTheirThird(t *testing.T) {
	v := replacedView(t)
	peers := map[string]stopState{"n2": stopNone, "new": stopNone}
	if helps, reason := v.checkStop("n1", peers); !helps || reason == nil || !strings.Contains(reason.Error(), "replaced disk of n3") {
		t.Errorf("while the old member votes, waiting helps: %v, reason: %v", helps, reason)
	}
	for i := range v.groups {
		v.restore(i, "new")
	}
	v.restore(2, "")
	if helps, reason := v.checkStop("n1", peers); !helps || reason == nil || !strings.Contains(reason.Error(), "only 2 voters") {
		t.Errorf("waiting helps: %v, reason: %v", helps, reason)
	}
	if err := v.state.SetStatus("new", placement.Draining); err != nil {
		t.Fatal(err)
	}
	if _, reason := v.checkStop("n1", peers); reason != nil {
		t.Errorf("without a node for the third replica: %v", reason)
	}
}

func TestNodeThatWaitsToStopIsShown(t *testing.T) {
	v := healthyView(t, 3)
	v.nodes["n2"].StopReason = "partition 1 needs this node"
	r := v.evaluate()
	if want := []string{"n2 waits to stop: partition 1 needs this node"}; r.Nodes[1].State() != "waits to stop" || !slices.Equal(r.Operations, want) {
		t.Errorf("the node is %q, and the operations are %q", r.Nodes[1].State(), r.Operations)
	}
	v.stop("n2") // Its last report remains.
	if r := v.evaluate(); r.Nodes[1].State() != "down" || len(r.Operations) > 0 {
		t.Errorf("after its stop, the node is %q, and the operations are %q", r.Nodes[1].State(), r.Operations)
	}
}
