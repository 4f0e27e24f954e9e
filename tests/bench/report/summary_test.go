package report

import (
	"strings"
	"testing"
	"time"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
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
	r := sampleRun()
	withPartitions(r.Reports[4].Cell(system.Kahuna, "get"), 3, 4)
	r.Reports[4].Cell(system.Kahuna, "get").Rounds[1].LayoutChange = "a split"
	r.Reports = append(r.Reports,
		&Report{Part: Scale, Setup: Setup{Nodes: 9}, Cells: []*Cell{withPartitions(cell(system.Baseline, "set", 7), 9)}},
		&Report{Part: Partitions, Setup: Setup{Nodes: 3, Partitions: 1}, Cells: []*Cell{cell(system.Kahuna, "invoice", 200)}},
		&Report{Part: Partitions, Setup: Setup{Nodes: 3, Partitions: 6}, Cells: []*Cell{cell(system.Kahuna, "invoice", 50)}},
		&Report{Part: Delay, Setup: Setup{Nodes: 3, RoundTrip: 20 * time.Millisecond}, Cells: []*Cell{cell(system.EtcdLeader, "set-c1", 48)}})
	var b strings.Builder
	if err := r.Write(&b); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| Workload | Clients | Kahuna | Redis | Disk bytes | Median ms | p99 ms |\n",
		"| `set` | 50 | 850 (16.2) | 1,000 (16.2) | - | 0.500 | 1.25 |\n",
		"| `set` | 50 at the leader | 1,400 (16.2) |  | - | 0.500 | 1.25 |\n",
		"| `set` | 50 spread | 1,000 (16.2) |  | - | 0.500 | 1.25 |\n",
		"An idle node uses 150 MiB of memory and 3.0% of a core.\n",
		"| 9 nodes, 0 partitions, plain | 3 to 4 |",
		"| 1 node, 1 partition, 10,000 keys of 4,000 bytes | `scan` | 100 (16.2) | 50.0 (16.2) | 2.00 | 0.500, 1.25 | 0.500, 1.25 |\n",
		"| Workload | Kahuna | baseline |\n",
		"| One client | 30.0; 25% | 0.00; 100% |\n",
		"baseline: the rate was not yet level after 12 s of load\n",
		"| `set-c1` | 1 at the leader | 48.0 (16.2) |  |  |  |\n",
		"| Workload | 1 partition | 6 partitions | Ratio |\n",
		"| `invoice` | 200 (16.2) | 50.0 (16.2) | 0.25 |\n",
		"| accumulate | 100 (16.2) | 1,200 | 50 |",
		"| are collected | 80.0 (16.2) | 1,500 | 50 |",
		"| `set` | 1.40 | 1.00 | - | 1.00 |\n",
		"| `set` | 0.143 | 8.64 | - | 1.00 |\n", // from two stages
		"| collecting | 2.00 | 1.00 | 0.250 | 1.00 |\n",
		"kahuna, GET c=50, round 2: a split\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("missing %q in:\n%s", want, &b)
		}
	}
	columnsAgree(t, b.String())
}

func TestSummarize(t *testing.T) {
	want := Summary{Mean: 60, Slowest: 0}
	if got := Summarize([]uint64{141, 29, 30, 0, 100}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := Summarize(nil); got != (Summary{}) {
		t.Errorf("no seconds: %+v", got)
	}
}

func withMedian(c *Cell, m Metric, v float64) *Cell {
	c.Median[m] = v
	return c
}

// sampleRun returns a run with most parts.
func sampleRun() *Run {
	const k, kl, bl, el = system.Kahuna, system.KahunaLeader, system.BaselineLeader, system.EtcdLeader
	pass := func(name string, ops, bytes float64) *Cell {
		c := withMedian(cell(name, "set-p16", ops), WrittenBytes, bytes)
		c.Rounds[0].Series = []uint64{125, 50, 125}
		return c
	}
	attempts := func(name string, commits, conflicts float64) *Cell {
		c := NewCell(name, workload.Contentions()[0])
		c.Add(Round{Metrics: Metrics{Operations: commits, OpsPerSecond: commits, Conflicts: conflicts}})
		return c
	}
	scale := func(nodes int, cpu float64) *Report {
		return &Report{Part: Scale, Setup: Setup{Nodes: nodes},
			Cells: []*Cell{withMedian(cell(k, "set", 1), ServerCPU, cpu), withMedian(cell(k, "get", 1), ServerCPU, cpu)}}
	}
	return &Run{Reports: []*Report{
		{Part: Compare, Setup: Setup{Nodes: 1},
			Systems: []*System{{Name: k, ReadyMs: 1999, IdleKnown: true, IdleRSSMiB: 149.9, IdleCPUPercent: 2.99}},
			Cells: []*Cell{cell(system.Redis, "set", 1000), cell(system.Redis, "get", 1000), cell(k, "set", 850), cell(k, "get", 900),
				cell(k, "lock", 425), cell(k, "seq", 850)}},
		{Part: Compare, Setup: Setup{Nodes: 3}, Cells: []*Cell{
			cell(bl, "set", 1000), cell(bl, "txn-1slot", 1000), cell(bl, "get", 1000),
			cell(kl, "set", 1400), cell(kl, "txn-1slot", 1400), cell(kl, "get", 1500),
			cell(el, "lock", 100), cell(el, "seq", 100),
			cell(kl, "lock", 400), cell(kl, "seq", 2000),
			cell(k, "get", 1000), cell(k, "set", 1000)}},
		{Part: Sustained, Sustained: pass(bl, 50, 3000), Collecting: pass(bl, 40, 6000)},
		scale(3, 100), scale(9, 140),
		{Part: Stores, Setup: Setup{Nodes: 1, Partitions: 1, Keys: 10_000, ValueBytes: 4000}, Cells: []*Cell{cell(k, "scan", 100), cell(system.Etcd, "scan", 50)}},
		{Part: Pessimistic, Systems: []*System{{Name: k}, {Name: system.Baseline, Warmup: &Warmup{Seconds: 12}}},
			Cells: []*Cell{attempts(k, 30, 10), attempts(system.Baseline, 0, 30)}},
		{Part: Sustained, Sustained: pass(kl, 100, 1200), Collecting: pass(kl, 80, 1500)},
	}}
}
