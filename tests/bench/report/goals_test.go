package report

import (
	"strings"
	"testing"

	"kahuna/tests/bench/system"
)

// goalReport is a report in which every goal is just reached.
func goalReport() *Report {
	return &Report{
		Systems: []*System{{Name: system.Kahuna, ReadyMs: 1999, IdleKnown: true, IdleRSSMiB: 149.9, IdleCPUPercent: 2.99}},
		Cells: []*Cell{
			cell(system.Redis, "set", 60_000), cell(system.Etcd, "set", 12_000),
			cell(system.Etcd, "get", 17_000), cell(system.Kahuna, "set", 30_000), cell(system.Kahuna, "set-p16", 120_000),
			cell(system.Kahuna, "get", 34_000), cell(system.Kahuna, "lock", 30_000), cell(system.Kahuna, "seq", 30_000),
		},
	}
}

func states(r *Report) map[string]string {
	out := map[string]string{}
	for _, g := range r.Evaluate() {
		out[g.Text] = g.State
	}
	return out
}

func TestGoalsAreReachedAtTheirLimit(t *testing.T) {
	for text, state := range states(goalReport()) {
		if state != Reached {
			t.Errorf("%s: %s", text, state)
		}
	}
}

// TestEachGoalCanBeMissed spoils one figure at a time and expects just the goals that rest on it to
// be missed.
func TestEachGoalCanBeMissed(t *testing.T) {
	slower := func(system, id string, factor float64) func(*Report) {
		return func(r *Report) { r.Cell(system, id).Median[OpsPerSecond] *= factor }
	}
	cases := []struct {
		name   string
		spoil  func(*Report)
		missed string // a part of each text that is missed
		count  int
	}{
		{"redis is faster", slower(system.Redis, "set", 1.01), "of Redis", 1},
		{"etcd puts faster", slower(system.Etcd, "set", 1.01), "SET", 2},
		{"etcd reads faster", slower(system.Etcd, "get", 1.01), "2 times etcd", 1},
		{"pipelined SET is slower", slower(system.Kahuna, "set-p16", 0.99), "pipelined", 1},
		{"locks are slower", slower(system.Kahuna, "lock", 0.99), "pairs/s", 1},
		{"locks are much slower", slower(system.Kahuna, "lock", 0.49), "LOCK+UNLOCK", 2},
		{"the sequence is slower", slower(system.Kahuna, "seq", 0.99), "SEQNEXT", 1},
		{"more memory", func(r *Report) { r.Systems[0].IdleRSSMiB = 150 }, "memory", 1},
		{"more idle CPU", func(r *Report) { r.Systems[0].IdleCPUPercent = 3 }, "CPU", 1},
		{"ready late", func(r *Report) { r.Systems[0].ReadyMs = 2000 }, "ready", 1},
	}
	for _, c := range cases {
		r := goalReport()
		c.spoil(r)
		missed := 0
		for text, state := range states(r) {
			if state == NotReached {
				missed++
				if !strings.Contains(text, c.missed) {
					t.Errorf("%s: missed %q", c.name, text)
				}
			}
		}
		if missed != c.count {
			t.Errorf("%s: %d goals missed, want %d", c.name, missed, c.count)
		}
	}
}

func TestGoalsWithoutFiguresAreNotMeasured(t *testing.T) {
	for text, state := range states(&Report{}) {
		if state != NotMeasured {
			t.Errorf("nothing was run, but %s: %s", text, state)
		}
	}
	r := goalReport()
	r.Cell(system.Kahuna, "get").Failure = "too many errors"
	for text, state := range states(r) {
		if (state == NotMeasured) != strings.HasPrefix(text, "GET") {
			t.Errorf("GET failed, and %s: %s", text, state)
		}
	}
}

// The result with shared etcd connections is shown but does not decide a goal.
func TestGoalsIgnoreSharedConnections(t *testing.T) {
	r := goalReport()
	r.Cell(system.Etcd, "get").Median[OpsPerSecond]++
	r.Cells = append(r.Cells, cell(system.EtcdShared, "get", 17_000))
	for _, g := range r.Evaluate() {
		if missed := strings.HasPrefix(g.Text, "GET"); missed != (g.State == NotReached) || missed != strings.Contains(g.Measured, "2.00 where") {
			t.Errorf("%s: %s, %s", g.Text, g.Measured, g.State)
		}
	}
}

// A cluster goal compares only systems whose clients are set up the same way.
func TestClusterGoalsCompareEqualSetups(t *testing.T) {
	r := &Report{Nodes: 3, Cells: []*Cell{cell(system.Kahuna, "get", 40_000), cell(system.KahunaLeader, "get", 50_000),
		cell(system.Etcd, "get", 10_000), cell(system.EtcdLeader, "get", 20_000)}}
	for _, g := range r.Evaluate() {
		if strings.HasPrefix(g.Text, "GET") && (g.State != NotReached ||
			g.Measured != "4.00 (40,000 of 10,000); 2.50 with all clients at the leader") {
			t.Errorf("%s: %s, %s", g.Text, g.Measured, g.State)
		}
	}
}

// TestLatencyGoal compares the median latencies of transactions and writes on the same servers.
func TestLatencyGoal(t *testing.T) {
	for factor, want := range map[float64]string{2.5: Reached, 2.51: NotReached} {
		r := &Report{Nodes: 3, Cells: []*Cell{cell(system.KahunaTwo, "set-c1", 1000), cell(system.KahunaTwo, "txn-2slots-c1", 1000)}}
		r.Cell(system.KahunaTwo, "txn-2slots-c1").Median[P50Ms] *= factor
		for text, state := range states(r) {
			if strings.Contains(text, "one client") && state != want {
				t.Errorf("%g times the latency: %s", factor, state)
			}
		}
	}
}
