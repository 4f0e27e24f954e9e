package main

import (
	"maps"
	"testing"

	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

func TestARunWhoseChangesCameToNothingFails(t *testing.T) {
	seen := map[string]int{"changes of leader": 1, "answered around faults": 1, "dropped packets": 1,
		"fault: " + nemesis.Move: 6, "fault: " + nemesis.SplitAndMerge: 6,
		"logged: the partition was split": 1, "logged: two partitions were merged": 1,
		"logged: a snapshot was installed": 1, "logged: the replica was removed from this node": 1}
	c := &campaign{faults: []nemesis.Fault{{Name: nemesis.Move}, {Name: nemesis.SplitAndMerge}}, counts: seen}
	if err := workload.Floors(c.counts, c.floors()); err != nil {
		t.Fatal(err)
	}
	for what := range seen {
		c.counts = maps.Clone(seen)
		delete(c.counts, what)
		if workload.Floors(c.counts, c.floors()) == nil {
			t.Errorf("a run passes without %q", what)
		}
	}
}
