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
	v.nodes["n2"].SyncMilli = 1
	if r = v.evaluate(); r.Reason != "the disk is slow on n2 (within the last minute)" {
		t.Errorf("after its recovery, the reason is %q", r.Reason)
	}
	for _, n := range v.nodes {
		n.SlowDisk, n.SyncMilli = false, 900
	}
	if r = v.evaluate(); r.Verdict != Healthy || len(r.Warnings) != 1 || !strings.HasPrefix(r.Warnings[0], "the disks of 3 of 3 nodes are slow") {
		t.Errorf("with three slow disks, the report is %+v", r)
	}
}
