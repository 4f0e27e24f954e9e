package main

import (
	"maps"
	"testing"

	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/trap"
	"kahuna/tests/workload"
)

func TestRunWithoutEffectFails(t *testing.T) {
	seen := workload.Counts{"leader changes": 1, "acked around faults": 1, "dropped packets": 1, "TTL lock handovers judged": 1,
		"fault: " + nemesis.Move: 6, "fault: " + nemesis.SplitAndMerge: 6,
		"logged: the partition was split": 1, "logged: two partitions were merged": 1,
		"logged: a snapshot was installed": 1, "logged: the replica was removed from this node": 1}
	seen[nemesis.SharedKills(trap.AfterCommitPoint)] = 1
	trapsSet := workload.Counts{nemesis.TrapsSet(trap.AfterCommitPoint): 2}
	r := &runner{o: options{partitions: 4}, faults: []nemesis.Fault{{Name: nemesis.Move}, {Name: nemesis.SplitAndMerge}}, counts: seen}
	if err := r.counts.AtLeast(r.minimums()); err != nil {
		t.Fatal(err)
	}
	for what := range seen {
		r.counts = maps.Clone(seen)
		r.counts.Add(trapsSet)
		delete(r.counts, what)
		if r.counts.AtLeast(r.minimums()) == nil {
			t.Errorf("a run passes without %q", what)
		}
	}
	r.o.quick, r.counts = true, workload.Counts{"leader changes": 1, "acked around faults": 1, "fault: " + nemesis.Move: 1}
	if r.counts.AtLeast(r.minimums()) == nil {
		t.Error("a quick run passes although it has left out a fault")
	}
}
