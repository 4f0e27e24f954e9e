package report

import (
	"strings"
	"testing"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

func TestRecipesCompareWithTheBetterPeer(t *testing.T) {
	r := &Report{Part: Recipes, Setup: Setup{Nodes: 3, Partitions: 1}}
	for name, figure := range map[string]float64{system.Kahuna: 300, system.ZooKeeper: 100, system.Etcd: 200} {
		for _, w := range workload.Recipes(50) {
			c := NewCell(name, w)
			c.Add(Round{Metrics: Metrics{Operations: 1, OpsPerSecond: figure, ServerCPU: 10, P50Ms: figure, P99Ms: 999}})
			r.Cells = append(r.Cells, c)
		}
	}
	var b strings.Builder
	writeRecipes(&b, []*Report{r})
	for _, want := range []string{
		"| One lock for all clients | 300 (10.0) | 100 (10.0) | 200 (10.0) | 1.5 |",
		"| One watcher, 200 writes a second | 300, 999 | 100, 999 | 200, 999 | 3.0 |",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("missing %q in\n%s", want, &b)
		}
	}
}
