package report

import (
	"strings"
	"testing"
	"time"

	"kahuna/tests/bench/system"
)

func withPartitions(c *Cell, counts ...int) *Cell {
	first := c.Rounds[0]
	c.Rounds = nil
	for _, n := range counts {
		first.Layout = &system.Layout{Partitions: make([]system.Partition, n)}
		c.Add(first)
	}
	return c
}

func TestSummary(t *testing.T) {
	r := goalRun()
	withPartitions(r.Reports[6].Cell(system.Kahuna, "get"), 3, 4)
	r.Reports[6].Cell(system.Kahuna, "get").Rounds[1].LayoutChange = "a split"
	r.Reports = append(r.Reports,
		&Report{Part: Scale, Setup: Setup{Nodes: 9}, Cells: []*Cell{withPartitions(cell(system.Baseline, "set", 7), 9)}},
		&Report{Part: Delay, Setup: Setup{Nodes: 3, RoundTrip: 20 * time.Millisecond}, Cells: []*Cell{cell(system.EtcdLeader, "set-c1", 48)}})
	r.Goals = r.Evaluate()
	var b strings.Builder
	if err := r.Write(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| Nodes | Partitions | Workload | Clients | Kahuna | Baseline | Redis | etcd | Median ms | p99 ms |\n",
		"| 1 |  | `set` | 50 | 850 (16.2) |  | 1,000 (16.2) |  | 0.500 | 1.25 |\n",
		"| 3 |  | `set` | 50 at the leader | 1,400 (16.2) | 1,000 (16.2) |  |  | 0.500 | 1.25 |\n",
		"| 3 |  | `set` | 50 spread | 1,000 (16.2) |  |  |  | 0.500 | 1.25 |\n",
		"| 9 | 9 | `set` | 50 spread | 1.00 (140) | 7.00 (16.2) | 0.500 | 1.25 |\n", // two stages in one row
		"| 10,000,000 | 3 to 4 | `get` | 50 | 50.0 (16.2) | 0.500 | 1.25 |\n",
		"| 20 ms |  | `set-c1` | 1 at the leader | 48.0 (16.2) |  |  |\n",
		"| 100 | 50 (at 2 s) | 0.50 | 0 | 16.2 |",
		"| 3 nodes: GET, relative to the baseline | at least 1.5 | 1.50 (1,500 / 1,000) | reached |\n",
		"kahuna, GET c=50, round 2: a split\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("missing %q in:\n%s", want, &b)
		}
	}
	columnsAgree(t, b.String())
}

func TestSummarize(t *testing.T) {
	want := Summary{Seconds: 5, Mean: 60, Slowest: 0, SlowestAt: 4, BelowHalf: 2}
	if got := Summarize([]uint64{141, 29, 30, 0, 100}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := Summarize(nil); got != (Summary{}) {
		t.Errorf("no seconds: %+v", got)
	}
}
