package report

import (
	"fmt"
	"slices"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// States of a goal.
const (
	Reached    = "reached"
	NotReached = "not reached"
)

// Goal is a performance target and its measured result. A missed goal never fails a run.
type Goal struct {
	Text     string `json:"goal"`
	Aim      string `json:"aim"`
	Measured string `json:"measured"`
	State    string `json:"state"`
}

// Goals of an idle or starting server of one node.
const (
	idleRSSMiBMax     = 150
	idleCPUPercentMax = 3
	readyMsMax        = 2000
)

// goals collects the goals whose figures were measured.
type goals []Goal

// Evaluate returns the goals that the run has measured. The goals that refer to the baseline assume
// that it is release 1.0.0.
func (r *Run) Evaluate() []Goal {
	var g goals
	for _, one := range r.Part(Compare) {
		switch one.Nodes {
		case 1:
			g.oneNode(one)
		case 3:
			g.threeNodes(one)
		}
	}
	for _, one := range r.Part(Large) {
		g.atLeast(fmt.Sprintf("3 nodes, %s: SET in pipelines of 16, relative to the baseline", count(one.Keys, "key")), 2,
			one.ops(system.KahunaLeader, workload.IDSetPiped), one.ops(system.BaselineLeader, workload.IDSetPiped))
	}
	if one := r.Sustained(); one != nil && one.Sustained.OK() {
		s := Summarize(one.Sustained.Rounds[0].Series)
		g.add(fmt.Sprintf("3 nodes, %s, %d s: slowest second, relative to the mean", count(one.Keys, "key"), s.Seconds),
			"at least 0.5", s.Slowest, s.Mean, s.Slowest >= 0.5*s.Mean)
	}
	g.scale(r.Part(Scale))
	g.keys(r.Part(Keys))
	return g
}

func (g *goals) oneNode(r *Report) {
	set := r.ops(system.Kahuna, workload.IDSet)
	g.atLeast("1 node: SET, relative to Redis", 0.85, set, r.ops(system.Redis, workload.IDSet))
	g.atLeast("1 node: GET, relative to Redis", 0.9, r.ops(system.Kahuna, workload.IDGet), r.ops(system.Redis, workload.IDGet))
	g.atLeast("1 node: LOCK and UNLOCK commands, relative to SET", 1, 2*r.ops(system.Kahuna, workload.IDLock), set)
	g.atLeast("1 node: SEQNEXT on one sequence, relative to SET", 1, r.ops(system.Kahuna, workload.IDSequence), set)
	s := r.System(system.Kahuna)
	if s != nil && s.IdleKnown {
		g.below("1 node: idle memory", s.IdleRSSMiB, idleRSSMiBMax, "MiB")
		g.below("1 node: idle CPU", s.IdleCPUPercent, idleCPUPercentMax, "% of a core")
	}
	if s != nil && s.ReadyMs > 0 {
		g.below("1 node: time until ready", s.ReadyMs, readyMsMax, "ms")
	}
}

// threeNodes compares only systems whose clients are set up the same way.
func (g *goals) threeNodes(r *Report) {
	atLeader := func(text, id, other string, factor float64) {
		g.atLeast("3 nodes: "+text, factor, r.ops(system.KahunaLeader, id), r.ops(other, id))
	}
	atLeader("SET, relative to the baseline", workload.IDSet, system.BaselineLeader, 1.4)
	atLeader("two keys in a transaction, relative to the baseline", workload.IDOneSlot, system.BaselineLeader, 1.4)
	atLeader("GET, relative to the baseline", workload.IDGet, system.BaselineLeader, 1.5)
	atLeader("LOCK and UNLOCK, relative to etcd", workload.IDLock, system.EtcdLeader, 4)
	atLeader("contended lock, relative to etcd", workload.IDLockHot, system.EtcdLeader, 10)
	atLeader("SEQNEXT on one sequence, relative to etcd", workload.IDSequence, system.EtcdLeader, 20)
	g.atLeast("3 nodes: historical GET, relative to GET", 0.77,
		r.ops(system.Kahuna, workload.IDSnapshot), r.ops(system.Kahuna, workload.IDGet))
	g.atLeast("3 nodes: SET during a full scan, relative to SET", 0.8,
		r.ops(system.Kahuna, workload.IDSetAndScan), r.ops(system.Kahuna, workload.IDSet))
	g.atLeast("3 nodes: two keys in two partitions, relative to etcd", 1,
		r.ops(system.KahunaTwo, workload.IDTwoSlots), r.ops(system.Etcd, workload.IDTwoSlots))
	latency := func(id string) float64 { return r.Median(system.KahunaTwo, id, P50Ms) }
	g.atMost("3 nodes: median latency of two keys in two partitions, relative to SET", 2.5,
		latency(workload.IDTwoSlots), latency(workload.IDSet))
	g.atMost("3 nodes, 1 client: median latency of two keys in two partitions, relative to SET", 2.5,
		latency(workload.IDTwoOne), latency(workload.IDSetOne))
}

func (g *goals) scale(reports []*Report) {
	three := slices.IndexFunc(reports, func(r *Report) bool { return r.Nodes == 3 })
	nine := slices.IndexFunc(reports, func(r *Report) bool { return r.Nodes == 9 })
	if three < 0 || nine < 0 {
		return
	}
	for _, w := range [][2]string{{workload.IDSet, "SET"}, {workload.IDGet, "GET"}} {
		g.atMost("9 nodes: server CPU per "+w[1]+", relative to 3 nodes", 1.4,
			reports[nine].Median(system.Kahuna, w[0], ServerCPU), reports[three].Median(system.Kahuna, w[0], ServerCPU))
	}
}

// keys compares the second report, which has many keys, with the first.
func (g *goals) keys(reports []*Report) {
	if len(reports) != 2 {
		return
	}
	few, many := reports[0], reports[1]
	for _, w := range [][2]string{{workload.IDGet, "GET"}, {workload.IDScan, "scan of 100 keys"}} {
		g.atLeast(fmt.Sprintf("1 node, %s: %s, relative to %s", count(many.Keys, "key"), w[1], count(few.Keys, "key")), 0.5,
			many.ops(system.Kahuna, w[0]), few.ops(system.Kahuna, w[0]))
	}
}

// atLeast adds the goal got >= factor * of. A figure of 0 was not measured.
func (g *goals) atLeast(text string, factor, got, of float64) {
	if got > 0 {
		g.add(text, fmt.Sprint("at least ", factor), got, of, got >= factor*of)
	}
}

// atMost adds the goal got <= factor * of. A figure of 0 was not measured.
func (g *goals) atMost(text string, factor, got, of float64) {
	if got > 0 {
		g.add(text, fmt.Sprint("at most ", factor), got, of, got <= factor*of)
	}
}

func (g *goals) add(text, aim string, got, of float64, reached bool) {
	if of > 0 {
		*g = append(*g, Goal{text, aim, fmt.Sprintf("%.2f (%s / %s)", got/of, number(got), number(of)), state(reached)})
	}
}

func (g *goals) below(text string, got, limit float64, unit string) {
	*g = append(*g, Goal{text, fmt.Sprintf("below %g %s", limit, unit), number(got), state(got < limit)})
}

func state(reached bool) string {
	if reached {
		return Reached
	}
	return NotReached
}
