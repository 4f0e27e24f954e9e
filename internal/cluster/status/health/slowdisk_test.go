package health

import (
	"strings"
	"testing"
)

func TestSlowDisks(t *testing.T) {
	v := healthyView(t, 3)
	v.nodes["n2"].SlowDisk, v.nodes["n2"].SyncMilli = true, 800
	r := v.evaluate()
	if r.Verdict != Degraded || !strings.HasPrefix(r.Reason, "the disk is slow on n2 (a sync takes 800") || len(r.Warnings) > 0 ||
		!strings.Contains(r.NextStep(), "disk of n2") || r.Nodes[1].State() != "slow disk" || !r.CaughtUp {
		t.Errorf("with one slow disk, the next step is %q and the report is %+v", r.NextStep(), r)
	}
	v.nodes["n2"].SyncMilli, v.groups[1].Voters[1].CaughtUp = 1, false
	if r = v.evaluate(); r.Reason != "the disk is slow on n2 (within the last minute)" {
		t.Errorf("after its recovery, the reason is %q", r.Reason)
	}
	v.stop("n3")
	if r = v.evaluate(); len(r.Warnings) != 1 || !strings.HasPrefix(r.Warnings[0], "the disk is slow on n2") {
		t.Errorf("while a node is down, the warnings are %q", r.Warnings)
	}
	v = healthyView(t, 3)
	for _, n := range v.nodes {
		n.SyncMilli = 900
	}
	if r = v.evaluate(); r.Verdict != Healthy || len(r.Warnings) != 1 || !strings.HasPrefix(r.Warnings[0], "the disks of 3 of 3 nodes are slow") {
		t.Errorf("with three slow disks, the report is %+v", r)
	}
}
