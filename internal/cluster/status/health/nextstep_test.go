package health

import (
	"fmt"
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

func TestWrongAddressIsNamed(t *testing.T) {
	v := healthyView(t, 3)
	v.stop("n3")
	r := v.evaluate()
	r.addUnreachableCallers(map[string]string{"n2": "returned:1"}, "n1")
	if step := r.NextStep(); !strings.HasPrefix(step, "Restart n3") {
		t.Errorf("for a silent node, the next step is %q", step)
	}
	r.addUnreachableCallers(map[string]string{"n3": "wrong:1"}, "n1")
	r.addUnreachableCallers(nil, "n1")
	if step := r.NextStep(); !strings.Contains(step, "advertise-host of n3") || !strings.Contains(step, "wrong:1") {
		t.Errorf("for a node that calls, the next step is %q", step)
	}
	r.addUnreachableCallers(map[string]string{"n1": "own:1"}, "n1")
	if step := r.NextStep(); !strings.Contains(step, "advertise-host of n1") {
		t.Errorf("at the node with the wrong address, the next step is %q", step)
	}
}

func TestStartingNodeIsNoUnreachableCaller(t *testing.T) {
	var l callerLog
	for i, want := range []int{0, 1, 1, 0} {
		l.observe(map[string]string{"a": "a:1", "b": "b:1"}, func(id string) bool { return id == "b" || i == 3 })
		if len(l.unreachable) != want {
			t.Errorf("interval %d: got %v", i, l.unreachable)
		}
	}
}

func TestNamesakesAreToldApart(t *testing.T) {
	v := healthyView(t, 3)
	v.addNode("n4", true)
	for i, name := range []string{"a b", "web", "db", "db"} {
		v.state.Nodes[i].Name, v.state.Nodes[i].ClientAddr = name, v.state.Nodes[i].ID+":6379"
	}
	v.state, v.sharedNames = markNamesakes(v.state)
	v.stop("n3")
	v.dead = map[string]bool{"n3": true}
	r := v.evaluate()
	all := strings.Join(append(r.Warnings, r.Reason, r.NextStep()), "\n")
	for want, count := range map[string]int{"nodes down: db (n3)": 1, "NODE LEAVE n3": 2, "n3 at n3:6379 is down; n4 at n4:6379 is up": 1} {
		if strings.Count(all, want) != count {
			t.Errorf("want %q %d times in\n%s", want, count, all)
		}
	}
	if p := r.Partitions[1]; fmt.Sprint(p.Replicas, p.DisplayReplicas()) != "[a b db web] [a b db (n3) web]" {
		t.Errorf("the partition is %+v", p)
	}
	var got []string
	for _, n := range r.Nodes {
		got = append(got, n.Name+"|"+n.DisplayName()+"|"+n.argument())
	}
	if strings.Join(got, ", ") != "a b|a b|n1, db|db (n3)|n3, db|db (n4)|n4, web|web|web" {
		t.Errorf("the nodes are %q", got)
	}
}

func TestNoRecoveryIsAdvisedWhileADiskIsFull(t *testing.T) {
	v := healthyView(t, 3)
	v.fill("n2")
	v.stop("n3")
	v.groups[1].Stuck = true
	if step := v.evaluate().NextStep(); !strings.HasPrefix(step, "Free disk space on n2, and start n3") || strings.Contains(step, "recover") {
		t.Errorf("the next step is %q", step)
	}
}
