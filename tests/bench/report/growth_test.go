package report

import (
	"strings"
	"testing"

	"kahuna/tests/bench/system"
)

func TestGrowthTableBeginsWithTheWorstGrowth(t *testing.T) {
	usual := &Report{Part: Growth, Setup: Setup{Nodes: 1, Partitions: 1, Keys: 200}}
	large := &Report{Part: Growth, Setup: Setup{Nodes: 1, Partitions: 1, Keys: 2000}}
	add := func(r *Report, name, id string, cost float64) {
		c := &Cell{System: name, ID: id, Unit: "key"}
		c.Add(Round{Metrics: Metrics{Operations: 1, UnitCost: cost}})
		r.Cells = append(r.Cells, c)
	}
	for _, c := range []struct {
		system, id   string
		usual, large float64
	}{{system.Kahuna, "flat", 500, 500}, {system.Kahuna, "linear", 2, 20}, {system.Etcd, "linear", 4, 5}} {
		add(usual, c.system, c.id, c.usual)
		add(large, c.system, c.id, c.large)
	}
	add(usual, system.Kahuna, "failed", 1)
	large.Cells = append(large.Cells, &Cell{System: system.Kahuna, ID: "failed", Failure: "wrong result"})

	var b strings.Builder
	writeGrowth(&b, []*Report{usual, large})
	want := "| `linear` | key | 2.00 | 20.0 | 10.0 | etcd 5.00 | 1.25 | 4.00 |\n| `flat` | key | 500 | 500 | 1.00 |  |  |  |\n"
	if got := b.String(); !strings.Contains(got, want) || strings.Contains(got, "failed") {
		t.Errorf("got\n%s\nwant only the rows\n%s", got, want)
	}
}
