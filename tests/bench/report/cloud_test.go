package report

import (
	"strings"
	"testing"
	"time"
)

func TestCloudTableShowsFailuresOfAnyRound(t *testing.T) {
	good := Round{Metrics: Metrics{Operations: 5000, P50Ms: 2, P99Ms: 10, MaxMs: 30}}
	now, old := &Cell{System: "kahuna"}, &Cell{System: "baseline"}
	now.Add(good)
	now.Add(Round{Metrics: Metrics{Operations: 5000, Errors: 1, P50Ms: 2, P99Ms: 10, MaxMs: 60_000}})
	now.Add(good)
	old.Add(Round{Metrics: Metrics{Operations: 5000, Errors: 99, WrittenBytes: 75_000, P50Ms: 3, P99Ms: 60_000, MaxMs: 60_000}})
	var b strings.Builder
	writeCloud(&b, []*Report{{
		Setup:  Setup{Nodes: 3, ValueBytes: 128, Rate: 1000, SyncDelay: 2 * time.Millisecond},
		Rounds: 3, SecondsS: 5, Cells: []*Cell{now, old},
		Systems: []*System{{Name: "kahuna"}, {Name: "baseline"}, {Name: "etcd", Failure: "exited"}, {Name: "zookeeper", Skipped: "not installed"}},
	}})
	for _, want := range []string{
		"| Kahuna | Baseline | etcd | ZooKeeper |",
		"| 3 nodes, 2 ms per sync | 1,000 of 128 bytes | 3 rounds of 5 s |",
		"| 2.00, 10.0, 60,000 (1 failed) | 3.00, 60,000, 60,000 (99 failed) FAILED [25.0] | FAILED | not run |",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, &b)
		}
	}
}
