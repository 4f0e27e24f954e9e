package report

import (
	"fmt"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// States of a goal.
const (
	Reached     = "reached"
	NotReached  = "not reached"
	NotMeasured = "not measured"
)

// Goal is a performance target and its measured result.
type Goal struct {
	Text     string `json:"goal"`
	Measured string `json:"measured"`
	State    string `json:"state"`
}

// Goals of an idle or starting server of one node.
const (
	idleRSSMiBMax     = 150
	idleCPUPercentMax = 3
	readyMsMax        = 2000
)

// Evaluate compares the report with the goals. It never fails a run: a goal is information.
func (r *Report) Evaluate() []Goal {
	if r.Nodes > 1 {
		return r.clusterGoals()
	}
	redisSet, set := r.ops(system.Redis, workload.IDSet), r.ops(system.Kahuna, workload.IDSet)
	pairs, seq := r.ops(system.Kahuna, workload.IDLock), r.ops(system.Kahuna, workload.IDSequence)
	goals := []Goal{
		atLeast("SET, one at a time: at least 0.5 of Redis", set, redisSet, 0.5),
		r.timesEtcd("SET, one at a time", set, workload.IDSet, 2.5),
		r.timesEtcd("SET pipelined by 16 (etcd: one at a time, it has no pipeline)", r.ops(system.Kahuna, workload.IDSetPiped), workload.IDSet, 10),
		r.timesEtcd("GET", r.ops(system.Kahuna, workload.IDGet), workload.IDGet, 2),
		atLeast("LOCK+UNLOCK pairs/s: at least SET/s", pairs, set, 1),
		atLeast("LOCK+UNLOCK commands/s (two per pair): at least SET/s", 2*pairs, set, 1),
		atLeast("SEQNEXT on one sequence: at least SET/s", seq, set, 1),
	}
	return append(goals, r.idleGoals()...)
}

// clusterGoals compares a cluster with an etcd cluster of the same size.
func (r *Report) clusterGoals() []Goal {
	both := func(text, id string, factor float64) Goal { return r.atLeader(text, id, id, factor) }
	return []Goal{
		both("SET, one at a time, 50 clients", workload.IDSet, 3),
		both("SET, one at a time, 200 clients", "set-c200", 3),
		both("GET", workload.IDGet, 5),
		both("LOCK+UNLOCK", workload.IDLock, 4),
		r.atLeader("SET pipelined by 16 (etcd: one at a time, it has no pipeline)", workload.IDSetPiped, workload.IDSet, 12),
		both("two keys in one slot", "txn-1slot", 3),
		r.timesEtcd("two keys in two partitions", r.ops(system.KahunaTwo, workload.IDTwoSlots), workload.IDTwoSlots, 1),
		r.slower("two keys in two partitions, one client", workload.IDTwoOne, workload.IDSetOne, 2.5),
		r.slower("two keys in two partitions, 50 clients", workload.IDTwoSlots, workload.IDSet, 2.5),
		both("contended lock", "lock-hot", 10),
		both("SEQNEXT on one sequence, etcd by compare-and-swap", workload.IDSequence, 20),
		atLeast("historical reads: at least 0.77 of GET", r.ops(system.Kahuna, workload.IDSnapshot), r.ops(system.Kahuna, workload.IDGet), 1/1.3),
		atLeast("SET during a full scan: at least 0.8 of SET", r.ops(system.Kahuna, workload.IDSetAndScan),
			r.ops(system.Kahuna, workload.IDSet), 0.8),
	}
}

// atLeader compares Kahuna with etcd when both have their clients spread over the nodes. It also
// shows the ratio when both have all clients at the leader.
func (r *Report) atLeader(text, id, etcdID string, factor float64) Goal {
	g := r.timesEtcd(text, r.ops(system.Kahuna, id), etcdID, factor)
	if got, of := r.ops(system.KahunaLeader, id), r.ops(system.EtcdLeader, etcdID); got > 0 && of > 0 {
		g.Measured += fmt.Sprintf("; %.2f with all clients at the leader", got/of)
	}
	return g
}

// timesEtcd compares got, in operations per second, with etcd's result for a workload.
func (r *Report) timesEtcd(text string, got float64, etcdID string, factor float64) Goal {
	g := atLeast(fmt.Sprintf("%s: at least %g times etcd", text, factor), got, r.ops(system.Etcd, etcdID), factor)
	if shared := r.ops(system.EtcdShared, etcdID); got > 0 && shared > 0 {
		g.Measured += fmt.Sprintf("; %.2f where etcd's clients share connections", got/shared)
	}
	return g
}

// slower compares the median latencies of two workloads on the same two partitions.
func (r *Report) slower(text, id, than string, factor float64) Goal {
	got, of := r.median(system.KahunaTwo, id, P50Ms), r.median(system.KahunaTwo, than, P50Ms)
	g := atLeast(fmt.Sprintf("%s: median latency at most %g times a SET's", text, factor), got, of, factor)
	if g.State != NotMeasured {
		g.State = state(got <= factor*of)
	}
	return g
}

func (r *Report) idleGoals() []Goal {
	s := r.System(system.Kahuna)
	if s == nil {
		s = &System{}
	}
	return []Goal{
		below("idle memory: below 150 MiB", s.IdleRSSMiB, idleRSSMiBMax, "MiB", s.IdleKnown),
		below("idle CPU: below 3% of a core", s.IdleCPUPercent, idleCPUPercentMax, "%", s.IdleKnown),
		below("ready: in under 2 s", s.ReadyMs, readyMsMax, "ms", s.ReadyMs > 0),
	}
}

func (r *Report) ops(system, id string) float64 { return r.median(system, id, OpsPerSecond) }

// median returns a cell's median, or 0 if the cell failed or was not run.
func (r *Report) median(system, id string, what Metric) float64 {
	c := r.Cell(system, id)
	if !c.OK() {
		return 0
	}
	return c.Median[what]
}

// atLeast is the goal got >= factor * of; a figure of 0 was not measured.
func atLeast(text string, got, of, factor float64) Goal {
	if got == 0 || of == 0 {
		return Goal{Text: text, Measured: "-", State: NotMeasured}
	}
	return Goal{Text: text, Measured: fmt.Sprintf("%.2f (%s of %s)", got/of, number(got), number(of)),
		State: state(got >= factor*of)}
}

func below(text string, got, limit float64, unit string, known bool) Goal {
	if !known {
		return Goal{Text: text, Measured: "-", State: NotMeasured}
	}
	return Goal{Text: text, Measured: fmt.Sprintf("%s %s", number(got), unit), State: state(got < limit)}
}

func state(reached bool) string {
	if reached {
		return Reached
	}
	return NotReached
}
