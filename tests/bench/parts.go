package main

import (
	"slices"
	"time"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// stage is a set of groups whose servers run at the same time. Their cells are interleaved, so a
// ratio between two cells of a stage is not affected by a slow minute of the machine.
type stage struct {
	groups  []group
	rounds  int
	measure time.Duration // measured time of a cell in one round
	idle    bool          // measure the idle servers first
}

// group is a set of systems that have the same setup and run the same workloads. It becomes one
// report.Report.
type group struct {
	part      string
	setup     report.Setup
	systems   []string
	workloads []workload.Workload
	// sustain is the duration of a final run of the first workload on the first system, or 0.
	sustain time.Duration
}

// allParts are the parts in the order in which they run.
var allParts = []string{report.Compare, report.Scale, report.Delay, report.Keys, report.Large, report.Sustained}

// compareWorkloads are the workloads of the part "compare" unless --workloads selects others.
var compareWorkloads = []string{workload.IDSet, workload.IDSetOne, workload.IDSetPiped, workload.IDGet, workload.IDLock,
	workload.IDSequence, workload.IDOneSlot}

// stages returns the stages of the selected parts.
func (o *options) stages() (stages []stage) {
	for _, s := range slices.Concat(o.compareStages(), o.scaleStages(), o.delayStages(), o.keysStages(), o.largeStages()) {
		s.groups = slices.DeleteFunc(s.groups, func(g group) bool {
			return !slices.Contains(o.parts, g.part) || len(g.systems) == 0 || len(g.workloads) == 0
		})
		if o.rounds > 0 && s.rounds > 0 {
			s.rounds = o.rounds
		}
		if o.measure > 0 {
			s.measure = o.measure
		}
		if len(s.groups) > 0 {
			stages = append(stages, s)
		}
	}
	return stages
}

// compareStages compares the systems at each cluster size.
func (o *options) compareStages() (stages []stage) {
	ids := compareWorkloads
	if o.workloads != nil {
		ids = workload.IDs()
	}
	for _, nodes := range o.nodes {
		g := group{part: report.Compare, setup: smallSetup(nodes, 1), systems: o.systemsOf(nodes), workloads: o.selected(o.clients, ids...)}
		stages = append(stages, stage{groups: []group{g}, rounds: 7, measure: time.Second, idle: !o.noIdle})
	}
	return stages
}

// scaleStages measures clusters with a partition and a full set of clients per node. Each build has
// its own stage, because the idle nodes of the other would take a good part of a small machine.
func (o *options) scaleStages() (stages []stage) {
	for _, name := range o.included(system.Kahuna, system.Baseline) {
		s := stage{rounds: 7, measure: 1500 * time.Millisecond}
		for _, nodes := range o.scaleNodes {
			s.groups = append(s.groups, group{part: report.Scale, setup: smallSetup(nodes, nodes), systems: []string{name},
				workloads: o.selected(o.clients*nodes, workload.IDSet, workload.IDGet)})
		}
		stages = append(stages, s)
	}
	return stages
}

// delayStages measures three nodes with a delay between them. The delay dominates the results, so
// one round is enough.
func (o *options) delayStages() (stages []stage) {
	for _, roundTrip := range o.roundTrips {
		one, two := smallSetup(3, 1), smallSetup(3, 2)
		one.RoundTrip, two.RoundTrip = roundTrip, roundTrip
		stages = append(stages, stage{rounds: 1, measure: 1500 * time.Millisecond, groups: []group{
			{part: report.Delay, setup: one, systems: o.included(system.KahunaLeader, system.BaselineLeader, system.EtcdLeader),
				workloads: o.selected(o.clients, workload.IDSet, workload.IDSetOne, workload.IDGet, workload.IDLock)},
			{part: report.Delay, setup: two, systems: o.included(system.Kahuna, system.Baseline, system.Etcd),
				workloads: o.selected(o.clients, workload.IDTwoSlots)},
		}})
	}
	return stages
}

// keysStages compares reads of a node that has many keys with those of a node that has few. The
// partitions split as they do by default, because one node leads them all.
func (o *options) keysStages() []stage {
	s := stage{rounds: 3, measure: 1500 * time.Millisecond}
	for _, keys := range []int{workload.Keys, o.manyKeys} {
		s.groups = append(s.groups, group{part: report.Keys, setup: report.Setup{Nodes: 1, Partitions: 1, Keys: keys, Splits: true},
			systems: o.included(system.Kahuna), workloads: o.selected(o.clients, workload.IDGet, workload.IDScan)})
	}
	return []stage{s}
}

// largeStages measures pipelined writes to many keys. The sustained run follows on the same
// cluster, which saves loading the keys again.
func (o *options) largeStages() []stage {
	g := group{part: report.Large, setup: report.Setup{Nodes: 3, Partitions: 1, Keys: o.largeKeys},
		systems: o.included(system.KahunaLeader, system.BaselineLeader), workloads: o.selected(o.clients, workload.IDSetPiped)}
	s := stage{rounds: 7, measure: 3 * time.Second}
	if slices.Contains(o.parts, report.Sustained) {
		g.sustain = o.sustain
	}
	if !slices.Contains(o.parts, report.Large) {
		g.part, g.systems, s.rounds = report.Sustained, o.included(system.KahunaLeader), 0
	}
	s.groups = []group{g}
	return []stage{s}
}

func smallSetup(nodes, partitions int) report.Setup {
	return report.Setup{Nodes: nodes, Partitions: partitions, Keys: workload.Keys}
}

// selected returns those of the given workloads that --workloads matches.
func (o *options) selected(clients int, ids ...string) []workload.Workload {
	return slices.DeleteFunc(workload.All(clients), func(w workload.Workload) bool {
		return !slices.Contains(ids, w.ID) || o.workloads != nil && !o.workloads.MatchString(w.ID)
	})
}

// included returns those of the given systems whose program takes part in the run.
func (o *options) included(names ...string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return !slices.ContainsFunc(o.systems, func(chosen string) bool { return system.Program(chosen) == system.Program(name) })
	})
}

// systemsOf returns the systems to compare at a cluster size. Redis replication is not comparable
// with consensus, and the clients of a single node are always at the leader.
func (o *options) systemsOf(nodes int) (names []string) {
	for _, name := range o.systems {
		if nodes == 1 && system.AtLeader(name) {
			name = system.Servers(name)
		}
		if (nodes == 1 || name != system.Redis) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
