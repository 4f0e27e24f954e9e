package main

import (
	"cmp"
	"slices"
	"time"

	"kahuna/tests/bench/fleet"
	"kahuna/tests/bench/java"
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
	// lowPriority is system.System.LowPriority for all its systems.
	lowPriority bool
}

// group is a set of systems that have the same setup and run the same workloads. It becomes one
// report.Report.
type group struct {
	part      string
	setup     report.Setup
	systems   []string
	workloads []workload.Workload
}

// defaultParts run unless --parts names others. They need no privileges and no raised limits.
var defaultParts = []string{report.Recipes, report.Calls, report.Compare, report.Stores, report.Pessimistic, report.Partitions, report.Delay, report.Scale, report.Sustained}

var allParts = append(slices.Clone(defaultParts), report.Java, report.Cloud, report.Fleet, report.Growth)

// The workloads of the part "compare" unless --workloads selects others. One node is compared with
// Redis, and a cluster with etcd.
var (
	nodeWorkloads = []string{workload.IDSet, workload.IDSetPiped, workload.IDGet,
		workload.IDLock, workload.IDLimiter, workload.IDQueue, workload.IDStream, workload.IDSortedSet, workload.IDScan}
	clusterWorkloads = []string{workload.IDSet, workload.IDSetOne, workload.IDSetPiped, workload.IDGet,
		workload.IDLock, workload.IDSequence, workload.IDOneSlot}
)

// sustained reports whether the stage belongs to the part "sustained". It then has one system and no
// rounds.
func (s stage) sustained() bool { return s.groups[0].part == report.Sustained }

// stages returns the stages of the selected parts.
func (o *options) stages() (stages []stage) {
	all := slices.Concat(o.sustainedStages(), o.recipesStages(), o.callsStages(), o.javaStages(), o.compareStages(), o.storesStages(), o.pessimisticStages(),
		o.partitionsStages(), o.delayStages(), o.scaleStages(), o.cloudStages(), o.fleetStages(), o.growthStages())
	for _, s := range all {
		for i := range s.groups {
			if g := &s.groups[i]; !slices.Contains(o.baselineParts, g.part) {
				g.systems = slices.DeleteFunc(g.systems, func(name string) bool { return system.Program(name) == system.Baseline })
			}
		}
		s.groups = slices.DeleteFunc(s.groups, func(g group) bool {
			return !slices.Contains(o.parts, g.part) || len(g.systems) == 0 || len(g.workloads) == 0
		})
		if o.rounds > 0 && s.rounds > 0 {
			s.rounds = o.rounds
		}
		if o.measure > 0 && s.rounds > 0 {
			s.measure = o.measure
		}
		if len(s.groups) > 0 {
			stages = append(stages, s)
		}
	}
	return stages
}

// recipesStages compares three nodes of each coordination server, and Kahuna also with six partitions.
func (o *options) recipesStages() []stage {
	workloads := o.matching(workload.Recipes(o.clients))
	return []stage{{rounds: 3, measure: time.Second, groups: []group{
		{report.Recipes, smallSetup(3, 1), o.included(system.Kahuna, system.Baseline, system.ZooKeeper, system.Etcd), workloads},
		{report.Recipes, smallSetup(3, 6), o.included(system.Kahuna, system.Baseline), workloads},
	}}}
}

// callsStages compares the transactions and elections of the Go clients, without a delay between the nodes and with each.
func (o *options) callsStages() (stages []stage) {
	for _, roundTrip := range append([]time.Duration{0}, o.roundTrips...) {
		setup := smallSetup(3, 1)
		setup.RoundTrip = roundTrip
		g := group{report.Calls, setup, o.included(system.Kahuna, system.Baseline, system.ZooKeeper, system.Etcd), o.matching(workload.Calls(o.clients))}
		stages = append(stages, stage{rounds: 3, measure: 2 * time.Second, groups: []group{g}})
	}
	return stages
}

// javaStages compares the locks of the Java library with Curator's.
func (o *options) javaStages() []stage {
	g := group{report.Java, smallSetup(3, 1), o.included(system.Kahuna, system.Baseline, system.ZooKeeper), o.matching(java.Workloads(o.clients))}
	return []stage{{rounds: 3, measure: 3 * time.Second, groups: []group{g}}}
}

// compareStages compares the systems at each cluster size.
func (o *options) compareStages() (stages []stage) {
	for _, nodes := range o.nodes {
		ids := clusterWorkloads
		switch {
		case o.workloads != nil:
			ids = workload.IDs()
		case nodes == 1:
			ids = nodeWorkloads
		}
		g := group{part: report.Compare, setup: smallSetup(nodes, 1), systems: o.systemsOf(nodes), workloads: o.selected(o.clients, ids...)}
		stages = append(stages, stage{groups: []group{g}, rounds: 3, measure: time.Second, idle: !o.noIdle && nodes == 1})
	}
	return stages
}

// partitionsStages compares three nodes that have one partition with three that have six.
func (o *options) partitionsStages() []stage {
	s := stage{rounds: 2, measure: time.Second}
	for _, partitions := range []int{1, 6} {
		s.groups = append(s.groups, group{part: report.Partitions, setup: smallSetup(3, partitions), systems: o.included(system.Kahuna, system.Baseline),
			workloads: o.selected(o.clients, workload.IDSet, workload.IDSetPiped, workload.IDLock, workload.IDLimiterPiped,
				workload.IDHotMulti, workload.IDHotScript, workload.IDInvoice)})
	}
	return []stage{s}
}

// scaleStages measures a large cluster with a partition for each node, and one that starts from default settings.
// Their controls are as many nodes in independent clusters of three, which crowd the machine alike. Each node has a
// full set of clients. Each setup has its own stage, because idle nodes would take a good part of a small machine.
func (o *options) scaleStages() (stages []stage) {
	const controlNodes = 3
	nodes := o.scaleNodes
	setups := []report.Setup{smallSetup(controlNodes, 1), smallSetup(controlNodes, controlNodes), smallSetup(nodes, nodes)}
	setups[0].Clusters, setups[1].Clusters = nodes/controlNodes, nodes/controlNodes
	if o.grow > 0 {
		setups = append(setups, report.Setup{Nodes: nodes, Partitions: 1, Keys: workload.Keys, Splits: true})
	}
	workloads := o.selected(o.clients*nodes, report.ScaleWorkloads...)
	for _, program := range o.included(system.Kahuna, system.Baseline) {
		for _, setup := range setups {
			systems := []string{system.Counterpart(system.KahunaRouted, program), program}
			stages = append(stages, stage{rounds: 2, measure: 1500 * time.Millisecond, groups: []group{{report.Scale, setup, systems, workloads}}})
		}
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
				workloads: o.selected(o.clients, workload.IDSet, workload.IDGet, workload.IDGetExpiring, workload.IDLock, workload.IDLimiter)},
			{part: report.Delay, setup: two, systems: o.included(system.Kahuna, system.Baseline, system.Etcd),
				workloads: o.selected(o.clients, workload.IDTwoSlots)},
		}})
	}
	return stages
}

// cloudLiveBytesMax bounds the values that the part "cloud" loads.
const cloudLiveBytesMax = 200_000_000

// cloudStages measures writes that arrive at random, on capped disks. A row with large values has one long round, which
// includes flushes and a compaction. Its systems run one after the other, because their disks take gigabytes of memory.
func (o *options) cloudStages() (stages []stage) {
	newGroup := func(id string, setup report.Setup, systems ...string) []group {
		setup.Partitions = 1
		setup.CappedDisks = true
		setup.Retention = o.retention
		setup.Rate = cmp.Or(o.rate, setup.Rate)
		w := workload.Workload{ID: id, Kind: workload.Put, Clients: o.clients, Pipeline: 1}
		return []group{{report.Cloud, setup, systems, o.matching([]workload.Workload{w})}}
	}
	systems := o.included(system.Kahuna, system.Baseline, system.Etcd, system.ZooKeeper)
	addRow := func(id string, setup report.Setup) {
		setup.ValueBytes = cmp.Or(o.valueBytes, setup.ValueBytes)
		setup.Keys = min(workload.Keys, cloudLiveBytesMax/setup.ValueBytes)
		for _, name := range systems {
			stages = append(stages, stage{rounds: 1, measure: 2 * time.Minute, groups: newGroup(id, setup, name)})
		}
	}
	addRow(workload.IDDiskOne, report.Setup{Nodes: 1, Rate: 200, ValueBytes: 20_000})
	addRow(workload.IDLogOne, report.Setup{Nodes: 1, Rate: 200, ValueBytes: 20_000, LogVolume: true})
	addRow(workload.IDDiskThree, report.Setup{Nodes: 3, Rate: 400, ValueBytes: 8000})
	addRow(workload.IDLogThree, report.Setup{Nodes: 3, Rate: 400, ValueBytes: 8000, LogVolume: true})
	zones := report.Setup{Nodes: 3, Keys: 1000, Rate: 1000, ValueBytes: workload.ValueBytes,
		RoundTrip: 700 * time.Microsecond, SyncDelay: 2 * time.Millisecond}
	return append(stages, stage{rounds: 3, measure: 20 * time.Second, groups: newGroup(workload.IDZones, zones, systems...)})
}

// fleetStages measures an idle fleet on each system, and then each fault on Kahuna. A fleet cannot pause, and does not
// replace its losses, so each cell has its own stage.
func (o *options) fleetStages() (stages []stage) {
	setup := report.Setup{Nodes: 3, Partitions: o.partitions, Splits: o.partitions == 1, Rate: cmp.Or(o.rate, 100),
		Instances: o.instances, Spread: o.spread, TLS: o.tls}
	add := func(id string, systems ...string) {
		for _, name := range o.included(systems...) {
			g := group{report.Fleet, setup, []string{name}, o.matching([]workload.Workload{{ID: id, Clients: o.instances}})}
			stages = append(stages, stage{rounds: 3, measure: fleet.TTL, groups: []group{g}, lowPriority: id != report.FleetIdle})
		}
	}
	add(report.FleetIdle, system.Kahuna, system.Baseline, system.Etcd, system.ZooKeeper)
	for _, fault := range o.faults {
		add(fault, system.Kahuna, system.Baseline)
	}
	return stages
}

// storesStages compares Kahuna with etcd on one node with large values, on one with many keys, and on three nodes with one
// partition and with six. The memory budgets are fixed, so that the share of cached keys does not depend on the machine.
func (o *options) storesStages() (stages []stage) {
	const (
		fifthOfAMillionCached = 640 << 20
		cachedKeys            = 100_000
	)
	store := func(setup report.Setup, ids ...string) group {
		setup.ValueBytes, setup.MemoryBytes = cmp.Or(setup.ValueBytes, workload.ValueBytes), cmp.Or(setup.MemoryBytes, 1<<30)
		return group{report.Stores, setup, o.included(system.Kahuna, system.Baseline, system.Etcd), o.selected(o.clients, ids...)}
	}
	add := func(groups ...group) {
		stages = append(stages, stage{rounds: 3, measure: 2 * time.Second, groups: groups})
	}
	add(store(report.Setup{Nodes: 1, Partitions: 1, Keys: workload.Keys, ValueBytes: 4000}, workload.IDSet, workload.IDScan))
	add(store(report.Setup{Nodes: 1, Partitions: 1, Keys: o.manyKeys, MemoryBytes: fifthOfAMillionCached}, workload.IDScan))
	add(store(report.Setup{Nodes: 3, Partitions: 1, Keys: min(cachedKeys, o.manyKeys)}, workload.IDScan),
		store(report.Setup{Nodes: 3, Partitions: 6, Keys: min(cachedKeys, o.manyKeys)}, workload.IDScan))
	return stages
}

// pessimisticStages measures pessimistic transactions on one node.
func (o *options) pessimisticStages() []stage {
	g := group{report.Pessimistic, smallSetup(1, 1), o.included(system.Kahuna, system.Baseline), o.matching(workload.Contentions())}
	return []stage{{rounds: 3, measure: time.Second, groups: []group{g}}}
}

// sustainedStages measures pipelined writes to many keys, with a cluster for each build.
func (o *options) sustainedStages() (stages []stage) {
	for _, name := range o.included(system.KahunaLeader, system.BaselineLeader) {
		g := group{part: report.Sustained, setup: report.Setup{Nodes: 3, Partitions: 1, Keys: o.largeKeys},
			systems: []string{name}, workloads: o.selected(o.clients, workload.IDSetPiped)}
		stages = append(stages, stage{groups: []group{g}, measure: o.sustain})
	}
	return stages
}

func smallSetup(nodes, partitions int) report.Setup {
	return report.Setup{Nodes: nodes, Partitions: partitions, Keys: workload.Keys}
}

// selected returns the workloads that have one of the IDs and that --workloads matches.
func (o *options) selected(clients int, ids ...string) []workload.Workload {
	return o.matching(slices.DeleteFunc(workload.All(clients), func(w workload.Workload) bool { return !slices.Contains(ids, w.ID) }))
}

// matching returns those of the given workloads that --workloads matches.
func (o *options) matching(all []workload.Workload) []workload.Workload {
	return slices.DeleteFunc(all, func(w workload.Workload) bool { return o.workloads != nil && !o.workloads.MatchString(w.ID) })
}

// included returns those of the given systems whose program takes part in the run.
func (o *options) included(names ...string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return !slices.ContainsFunc(o.systems, func(chosen string) bool { return system.Program(chosen) == system.Program(name) })
	})
}

// systemsOf returns the systems to compare at a cluster size. Redis replication is not comparable
// with consensus, and the clients of a single node are always at the leader. etcd runs as one node
// only if that is the only size. ZooKeeper lacks these workloads.
func (o *options) systemsOf(nodes int) (names []string) {
	for _, name := range o.systems {
		if nodes == 1 && system.AtLeader(name) {
			name = system.Program(name)
		}
		if name == system.ZooKeeper || nodes == 1 && len(o.nodes) > 1 && system.Program(name) == system.Etcd {
			continue
		}
		if (nodes == 1 || name != system.Redis) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
