package report

import (
	"strings"
	"testing"

	"kahuna/tests/bench/system"
)

// Each cell is compared with the best control that has its clients and its workload.
func TestCapacity(t *testing.T) {
	scale := func(s Setup, set, get, plainSet float64) *Report {
		busy := func(name, id string, cpu float64) *Cell {
			c := &Cell{System: name, ID: id}
			c.Add(Round{Metrics: Metrics{Operations: 1, BusiestCPU: cpu}})
			return c
		}
		return &Report{Part: Scale, Setup: s, GrownS: 400, Cells: []*Cell{
			busy(system.KahunaRouted, "set", set), busy(system.KahunaRouted, "get", get), busy(system.KahunaRouted, "lock", 2*set),
			busy(system.KahunaRouted, "lock-leased", 3*set), busy(system.KahunaRouted, "lock-fenced", 3*get),
			busy(system.Kahuna, "set", plainSet)}}
	}
	var b strings.Builder
	writeScale(&b, []*Report{
		scale(Setup{Nodes: 3, Clusters: 3, Partitions: 1}, 90, 40, 60), scale(Setup{Nodes: 3, Clusters: 3, Partitions: 3}, 60, 50, 80),
		scale(Setup{Nodes: 9, Partitions: 9}, 20, 20, 40), scale(Setup{Nodes: 9, Partitions: 1, Splits: true}, 30, 0, 60),
	})
	for _, want := range []string{
		"| 9 nodes, 9 partitions, routed |  | 3.00 | 2.00 | 3.00 | 3.00 | 2.00 | 2.60 |", "| 9 nodes, 9 partitions, plain |  | 1.50 | - | - | - | - | - |",
		"| 9 nodes, default settings, routed |  | 2.00 | - | 2.00 | 2.00 | - | - |", "after 400 s",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("missing %q in\n%s", want, &b)
		}
	}
}
