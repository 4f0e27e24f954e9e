package report

import (
	"strings"
	"testing"

	"kahuna/tests/bench/system"
)

func withMedian(c *Cell, m Metric, v float64) *Cell {
	c.Median[m] = v
	return c
}

// goalRun is a run in which every goal is just reached.
func goalRun() *Run {
	const k, kl, bl, el, k2 = system.Kahuna, system.KahunaLeader, system.BaselineLeader, system.EtcdLeader, system.KahunaTwo
	sustained := cell(kl, "set-p16", 100)
	sustained.Rounds[0].Series = []uint64{125, 50, 125}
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
			cell(el, "lock", 100), cell(el, "lock-hot", 100), cell(el, "seq", 100),
			cell(kl, "lock", 400), cell(kl, "lock-hot", 1000), cell(kl, "seq", 2000),
			cell(k, "get", 1000), cell(k, "snapshot", 770), cell(k, "set", 1000), cell(k, "set-scan", 800),
			cell(system.Etcd, "txn-2slots", 100), cell(k2, "set", 1), cell(k2, "set-c1", 1),
			withMedian(cell(k2, "txn-2slots", 100), P50Ms, 1.25), withMedian(cell(k2, "txn-2slots-c1", 1), P50Ms, 1.25)}},
		{Part: Large, Setup: Setup{Nodes: 3, Keys: 1_000_000}, Sustained: sustained,
			Cells: []*Cell{cell(kl, "set-p16", 200), cell(bl, "set-p16", 100)}},
		scale(3, 100), scale(9, 140),
		{Part: Keys, Setup: Setup{Nodes: 1, Keys: 10_000}, Cells: []*Cell{cell(k, "get", 100), cell(k, "scan", 100)}},
		{Part: Keys, Setup: Setup{Nodes: 1, Keys: 10_000_000}, Cells: []*Cell{cell(k, "get", 50), cell(k, "scan", 50)}},
	}}
}

// TestEachGoalCanBeMissed spoils one figure at a time and expects that only the goal that rests on
// it is missed. It also checks that every goal has such a case.
func TestEachGoalCanBeMissed(t *testing.T) {
	const one, three, large, nine, manyKeys = 0, 1, 2, 4, 6
	scaled := func(report int, system, id string, m Metric, factor float64) func(*Run) {
		return func(r *Run) { r.Reports[report].Cell(system, id).Median[m] *= factor }
	}
	slower := func(report int, system, id string) func(*Run) { return scaled(report, system, id, OpsPerSecond, 0.99) }
	faster := func(report int, system, id string) func(*Run) { return scaled(report, system, id, OpsPerSecond, 1.01) }
	cases := map[string]func(*Run){
		"1 node: SET, relative to Redis":     faster(one, system.Redis, "set"),
		"1 node: GET, relative to Redis":     slower(one, system.Kahuna, "get"),
		"1 node: LOCK":                       slower(one, system.Kahuna, "lock"),
		"1 node: SEQNEXT":                    slower(one, system.Kahuna, "seq"),
		"idle memory":                        func(r *Run) { r.Reports[one].Systems[0].IdleRSSMiB = 150 },
		"idle CPU":                           func(r *Run) { r.Reports[one].Systems[0].IdleCPUPercent = 3 },
		"until ready":                        func(r *Run) { r.Reports[one].Systems[0].ReadyMs = 2000 },
		"3 nodes: SET, relative":             faster(three, system.BaselineLeader, "set"),
		"two keys in a transaction":          slower(three, system.KahunaLeader, "txn-1slot"),
		"3 nodes: GET":                       slower(three, system.KahunaLeader, "get"),
		"3 nodes: LOCK":                      slower(three, system.KahunaLeader, "lock"),
		"contended lock":                     slower(three, system.KahunaLeader, "lock-hot"),
		"3 nodes: SEQNEXT":                   faster(three, system.EtcdLeader, "seq"),
		"historical GET":                     slower(three, system.Kahuna, "snapshot"),
		"full scan":                          slower(three, system.Kahuna, "set-scan"),
		"two partitions, relative to etcd":   slower(three, system.KahunaTwo, "txn-2slots"),
		"3 nodes: median latency":            scaled(three, system.KahunaTwo, "txn-2slots", P50Ms, 1.01),
		"1 client: median latency":           scaled(three, system.KahunaTwo, "txn-2slots-c1", P50Ms, 1.01),
		"1,000,000 keys: SET in pipelines":   slower(large, system.KahunaLeader, "set-p16"),
		"3 s: slowest second":                func(r *Run) { r.Reports[large].Sustained.Rounds[0].Series[1]-- },
		"CPU per SET":                        scaled(nine, system.Kahuna, "set", ServerCPU, 1.01),
		"CPU per GET":                        scaled(nine, system.Kahuna, "get", ServerCPU, 1.01),
		"10,000,000 keys: GET":               slower(manyKeys, system.Kahuna, "get"),
		"scan of 100 keys, relative to 10,0": slower(manyKeys, system.Kahuna, "scan"),
	}
	if got := len(goalRun().Evaluate()); got != len(cases) {
		t.Errorf("%d goals, but %d cases", got, len(cases))
	}
	for text, spoil := range cases {
		r := goalRun()
		spoil(r)
		var missed []string
		for _, g := range r.Evaluate() {
			if g.State != Reached {
				missed = append(missed, g.Text)
			}
		}
		if len(missed) != 1 || !strings.Contains(missed[0], text) {
			t.Errorf("missed %q, want only %q", missed, text)
		}
		if failures := r.Failures(); len(failures) > 0 {
			t.Errorf("missing %q fails the run: %v", text, failures)
		}
	}
}

func TestGoalsWithoutFiguresAreLeftOut(t *testing.T) {
	r := goalRun()
	r.Reports = r.Reports[:2]
	r.Reports[0].Cell(system.Kahuna, "get").Failure = "too many errors"
	// Clients that are spread over the nodes are no reference for clients at the leader.
	r.Reports[1].Cell(system.BaselineLeader, "get").System = system.Baseline
	goals := r.Evaluate()
	for _, g := range goals {
		if strings.Contains(g.Text, ": GET") {
			t.Errorf("evaluated without figures: %+v", g)
		}
	}
	if len(goals) != 16 {
		t.Errorf("%d goals remain, want 16", len(goals))
	}
}
