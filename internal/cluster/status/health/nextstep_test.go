package health

import (
	"strings"
	"testing"

	"kahuna/internal/cluster/placement"
)

func TestNoRecoveryIsAdvisedBesideAnotherCluster(t *testing.T) {
	v := healthyView(t, 3)
	v.stop("n2", "n3")
	r := v.evaluate()
	if step := r.NextStep(); !strings.Contains(step, "kahuna recover") {
		t.Errorf("without another cluster, the next step is %q", step)
	}
	r.ForeignNodes = []string{"n2:6381"}
	if step := r.NextStep(); !strings.Contains(step, "other cluster at n2:6381") || strings.Contains(step, "recover") {
		t.Errorf("beside another cluster, the next step is %q", step)
	}
}

func TestWaitingIsAdvisedOnlyIfItHelps(t *testing.T) {
	v := healthyView(t, 2)
	if step := v.evaluate().NextStep(); !strings.HasPrefix(step, "Add a node") {
		t.Errorf("with two nodes for three replicas, the next step is %q", step)
	}
	v.groups[1].Voters[1].CaughtUp = false
	if step := v.evaluate().NextStep(); !strings.HasPrefix(step, "Wait for the replicas") {
		t.Errorf("while a replica is behind, the next step is %q", step)
	}
}

func TestEndOfADrainIsAdvised(t *testing.T) {
	v := healthyView(t, 2)
	v.state.Nodes = append(v.state.Nodes, placement.Node{ID: "n3", Name: "n3", PeerAddr: "n3", Status: placement.Draining})
	for _, up := range []bool{true, false} {
		v.nodes["n3"] = &Node{Up: up}
		if step := v.evaluate().NextStep(); !strings.Contains(step, "NODE DRAIN n3 OFF") || strings.Contains(step, "replication-factor") {
			t.Errorf("while the drained node is up (%v), the next step is %q", up, step)
		}
	}
}
