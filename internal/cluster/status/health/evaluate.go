package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// view is what a node knows about the cluster at one moment.
type view struct {
	state  *placement.State
	groups []nodestatus.Group // the meta group, then one for each of state.Ranges
	nodes  map[string]*Node   // the members by ID, with Up, SilentMilli and Resources set
	dead   map[string]bool    // the members that have been down for node-dead-after-ms
	// sharedNames has the names of the members that state calls by their labels.
	sharedNames map[string]string
}

// evaluate derives a report from the view.
func (v *view) evaluate() *Report {
	r := &Report{
		ClusterID: v.state.ClusterID, ClusterVersion: v.state.Version.Number(), FaultTolerance: len(v.nodes),
		Stale: !hasQuorum(&v.groups[0]), Warnings: []string{}, Events: []Event{}, Replacements: v.replacements(),
	}
	for i := range v.groups {
		r.Partitions = append(r.Partitions, v.partition(i))
		r.FaultTolerance = min(r.FaultTolerance, v.groups[i].FaultTolerance())
		v.countReplicas(i)
	}
	v.measureDrains()
	for id, n := range v.nodes {
		member := v.state.Node(id)
		n.ID, n.Name, n.Zone, n.Address = id, v.state.DisplayName(id), member.Zone, member.ClientAddr
		if name, shared := v.sharedNames[id]; shared {
			n.Name, n.Label = name, n.Name
		}
		n.Status, n.Replaced = member.Status.String(), v.replaced(id)
		r.Nodes = append(r.Nodes, *n)
	}
	slices.SortFunc(r.Nodes, func(a, b Node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	r.Operations = v.operations(r)
	r.Verdict, r.Reason = v.verdict(r)
	r.CaughtUp = r.Verdict == Healthy || r.Verdict == Degraded && v.lacksOnlyNodes()
	r.ZoneTolerance = nodestatus.ZoneToleranceOf(v.state, v.groups)
	v.warn(r)
	return r
}

// hasQuorum reports whether a group has a leader that reaches a majority of the voters.
func hasQuorum(g *nodestatus.Group) bool {
	down, _ := g.Unhealthy()
	return 2*len(down) < len(g.Voters)
}

// assigned returns the nodes that should hold the i-th group, and the configured number of them.
func (v *view) assigned(i int) (nodes []string, wanted int) {
	if i == 0 {
		// The planner assigns the voters of the meta group one at a time.
		return v.state.MetaVoters, max(len(v.state.MetaVoters), min(3, v.state.WantedMetaVoters()))
	}
	r := &v.state.Ranges[i-1]
	return r.Replicas, v.state.Wanted(r)
}

func (v *view) countReplicas(i int) {
	g := &v.groups[i]
	for _, voter := range g.Voters {
		if n := v.nodes[voter.Node]; n != nil {
			n.Lag = max(n.Lag, voter.Lag)
		}
	}
	if g.ID == fsm.Meta {
		return
	}
	if n := v.nodes[g.Leader]; n != nil {
		n.Leaders++
	}
	for _, id := range v.state.Ranges[i-1].Replicas {
		if n := v.nodes[id]; n != nil {
			n.Replicas++
		}
	}
}

func (v *view) partition(i int) Partition {
	g := &v.groups[i]
	assigned, _ := v.assigned(i)
	p := Partition{ID: g.ID, Replicas: v.names(assigned), Bytes: g.Bytes, OpsPerSec: g.OpsPerSec}
	if g.Leader != "" {
		p.Leader = v.state.DisplayName(g.Leader)
	}
	if len(v.sharedNames) > 0 {
		p.LeaderLabel, p.ReplicaLabels = p.Leader, p.Replicas
		p.Leader, p.Replicas = v.plainName(g.Leader), make([]string, len(assigned))
		for j, id := range assigned {
			p.Replicas[j] = v.plainName(id)
		}
		slices.Sort(p.Replicas)
	}
	if i > 0 {
		r := &v.state.Ranges[i-1]
		p.FirstSlot, p.LastSlot = int(r.From.Slot), r.LastSlot()
	}
	p.Verdict, p.Problem = v.diagnose(i)
	p.UnderReplicated = v.underReplicated(i)
	return p
}

func (v *view) underReplicated(i int) bool {
	g := &v.groups[i]
	assigned, wanted := v.assigned(i)
	if g.Leader == "" {
		return slices.ContainsFunc(assigned, func(id string) bool { return !v.up(id) })
	}
	return len(g.Voters) < wanted && len(v.nodes) > 1 || slices.ContainsFunc(g.Voters, func(voter nodestatus.Voter) bool { return !voter.Dependable() })
}

// diagnose returns the verdict of the i-th group and its worst problem. The text continues a
// sentence that begins with the group's name.
func (v *view) diagnose(i int) (Verdict, string) {
	g := &v.groups[i]
	assigned, wanted := v.assigned(i)
	if g.Leader == "" {
		down := slices.DeleteFunc(slices.Clone(assigned), v.up)
		return Unavailable, "has no leader: " + v.reachability(len(assigned), down)
	}
	down, behind := g.Unhealthy()
	switch leader := v.nodes[g.Leader]; {
	case !hasQuorum(g):
		return Unavailable, "has no majority: " + v.reachability(len(g.Voters), down)
	case i > 0 && leader != nil && leader.WritesRefused:
		return Unavailable, "refuses writes: the disk of its leader " + v.state.DisplayName(g.Leader) + " is nearly full"
	case g.Stuck:
		return Unavailable, "commits nothing: writes wait at its leader " + v.state.DisplayName(g.Leader) + ", with " + v.reachability(len(g.Voters), down)
	case len(down) > 0:
		return Degraded, "is under-replicated: " + v.reachability(len(g.Voters), down)
	case len(behind) > 0:
		return Degraded, "has a replica that is catching up on " + text.List(v.names(behind))
	case len(g.Voters) < wanted && len(v.nodes) > 1:
		return Degraded, fmt.Sprintf("is under-replicated: it has %d of %d replicas", len(g.Voters), wanted)
	}
	return Healthy, ""
}

func (v *view) up(id string) bool { return v.nodes[id] != nil && v.nodes[id].Up }

func (v *view) reachability(replicas int, down []string) string {
	s := fmt.Sprintf("%d of %d replicas reachable", replicas-len(down), replicas)
	var stopped, replaced, causes []string
	for _, id := range down {
		if next := successor(v.state, id); next != "" {
			replaced = append(replaced, next)
		} else {
			stopped = append(stopped, id)
		}
	}
	if len(stopped) > 0 {
		causes = append(causes, text.List(v.names(stopped))+" down")
	}
	for _, name := range v.names(replaced) {
		causes = append(causes, "the disk of "+name+" was replaced")
	}
	if len(causes) > 0 {
		s += " (" + strings.Join(causes, "; ") + ")"
	}
	return s
}

// names returns the sorted display names of nodes.
func (v *view) names(ids []string) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = v.state.DisplayName(id)
	}
	slices.Sort(names)
	return names
}

// Name returns how messages refer to the partition.
func (p *Partition) Name() string { return placement.GroupName(p.ID) }

// verdict returns the verdict of the cluster and its most important reason.
func (v *view) verdict(r *Report) (Verdict, string) {
	if some := r.PartitionsWith(Unavailable); len(some) > 0 {
		return Unavailable, describe(some, Unavailable)
	}
	// A node that has been drained may be stopped.
	down := nodesWhere(r, func(n *Node) bool { return !n.Up && !n.Replaced && !v.drained(n.ID) })
	full := nodesWhere(r, func(n *Node) bool { return n.Up && n.WritesRefused })
	degraded := r.PartitionsWith(Degraded)
	switch {
	case len(down) > 0:
		return Degraded, fmt.Sprintf("%d of %d nodes down: %s", len(down), r.NodeCount(), text.List(down))
	case len(full) > 0:
		return Degraded, "the disk is nearly full on " + text.List(full)
	case len(degraded) > 0 && len(r.Replacements) > 0:
		return Degraded, "the disk of " + r.Replacements[0].Node + " was replaced: " + r.Replacements[0].progress()
	case len(r.slowDisks()) > 0: // It is also why a replica is behind.
		return Degraded, r.describeSlowDisks()
	case len(degraded) > 0:
		return Degraded, describe(degraded, Degraded)
	case clockAheadMilli(r.Nodes) > clockAheadDegradedMilli:
		return Degraded, describeClockAhead(r.Nodes)
	}
	up := r.NodeCount() - len(r.NodesDown())
	return Healthy, fmt.Sprintf("%s up, %s available", text.Count(up, "node"), text.Count(len(r.Partitions)-1, "partition"))
}

// lacksOnlyNodes reports whether all nodes work, and every group has as many caught-up replicas as the
// number of nodes allows. A drained node may be down.
func (v *view) lacksOnlyNodes() bool {
	for id, n := range v.nodes {
		if n.WritesRefused || !n.Up && !v.drained(id) {
			return false
		}
	}
	awaited := func(voter nodestatus.Voter) bool {
		n := v.nodes[voter.Node]
		inMaintenance := n != nil && n.Drained && !n.Up
		return !voter.CaughtUp && !inMaintenance
	}
	for i := range v.groups {
		_, wanted := v.assigned(i)
		voters := v.groups[i].Voters
		if len(voters) < min(wanted, v.state.ActiveNodes()) || slices.ContainsFunc(voters, awaited) {
			return false
		}
	}
	return true
}

// describe names the problem of the first partition and counts the others.
func describe(some []Partition, v Verdict) string {
	s := some[0].Name() + " " + some[0].Problem
	if len(some) > 1 {
		s += fmt.Sprintf("; %s also %s", text.Count(len(some)-1, "other partition"), v)
	}
	return s
}

func nodesWhere(r *Report, match func(*Node) bool) (names []string) {
	for i := range r.Nodes {
		if match(&r.Nodes[i]) {
			names = append(names, r.Nodes[i].DisplayName())
		}
	}
	return names
}

// clockOffsetMaxMilli is the clock offset above which the report warns. It leaves room for the network
// delay in a follower's measurement. The alert KahunaClockOffset has the same limit.
const clockOffsetMaxMilli = 500

// clockAheadDegradedMilli is how far cluster time may be ahead of a majority of the wall clocks in a
// healthy cluster. A smaller offset is gone within seconds.
const clockAheadDegradedMilli = 5000

// clockAheadMilli returns how far cluster time is ahead of the wall clocks of a majority, or 0.
func clockAheadMilli(nodes []Node) int64 {
	offsets := make([]int64, len(nodes))
	for i := range nodes {
		if n := &nodes[i]; n.Up && n.ClockOffsetMilli != nil {
			offsets[i] = max(*n.ClockOffsetMilli, 0)
		}
	}
	if len(offsets) == 0 {
		return 0
	}
	slices.Sort(offsets)
	return offsets[(len(offsets)-1)/2]
}

func describeClockAhead(nodes []Node) string {
	ahead := clockAheadMilli(nodes)
	return fmt.Sprintf("cluster time is %s ahead of the wall clocks; for the next %s, TTLs last up to twice as long and absolute times are refused; "+
		"if the clocks are right, wait, or restore a backup with --reset-clock (see docs/operations/clocks.md)", text.Millis(ahead), text.Millis(2*ahead))
}

// describeClockOffsets describes the offset of each running node whose clock differs from cluster time.
func describeClockOffsets(nodes []Node) (offsets []string) {
	for i := range nodes {
		switch n := &nodes[i]; {
		case !n.Up || n.ClockOffsetMilli == nil:
		case *n.ClockOffsetMilli > clockOffsetMaxMilli:
			offsets = append(offsets, text.Millis(*n.ClockOffsetMilli)+" ahead of "+n.DisplayName())
		case *n.ClockOffsetMilli < -clockOffsetMaxMilli:
			offsets = append(offsets, text.Millis(-*n.ClockOffsetMilli)+" behind "+n.DisplayName())
		}
	}
	return offsets
}

// warn adds what deserves attention but does not affect the verdict.
func (v *view) warn(r *Report) {
	add := func(format string, args ...any) { r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...)) }
	switch {
	case len(r.Nodes) == 1:
		add("a single node has no redundancy; add two nodes to survive the loss of one")
	case r.Verdict == Healthy && r.FaultTolerance == 0:
		add("some partitions have fewer than three replicas and do not survive the loss of a node")
	}
	r.Warnings = append(r.Warnings, r.diskWarnings()...)
	r.Warnings = append(r.Warnings, v.zoneWarnings(r)...)
	r.Warnings = append(r.Warnings, r.clientWarnings()...)
	isDead := func(n *Node) bool { return v.dead[n.ID] && n.Status == placement.Active.String() }
	dead := nodesWhere(r, isDead)
	if len(dead) > 0 && !r.Stale {
		add("down for longer than node-dead-after-ms: %s; remove each node that will not return, as with NODE LEAVE %s",
			text.List(dead), r.firstWhere(isDead).argument())
	}
	active := v.state.ActiveNodes() - len(dead)
	if factor := min(active-1+active%2, 5); factor/2 > (v.state.Replication-1)/2 && v.suitsZones(factor) {
		add("%d nodes could tolerate the loss of %d, but replication-factor is %d; run CONFIG SET replication-factor %d",
			active, factor/2, v.state.Replication, factor)
	}
	r.Warnings = append(r.Warnings, r.namesakeWarnings()...)
	var builds []string
	for _, n := range r.Nodes {
		if n.MappingsMax > 0 && n.Mappings >= n.MappingsMax/2 {
			add("the files of node %s take %d of the %d memory mappings that its kernel allows, and the node stops at that limit; "+
				"raise vm.max_map_count on its machine (see docs/operations/sizing.md)", n.DisplayName(), n.Mappings, n.MappingsMax)
		}
		if n.Up && n.LogVolume != nil && n.LogVolume.Full {
			add("the log volume of %s is full, with %d bytes free; enlarge it (see docs/operations/log-volume.md)", n.DisplayName(), n.LogVolume.FreeBytes)
		}
		if n.Up && n.LogBlocked {
			add("%s drops log lines, including audit entries; restart the program that reads its standard error", n.DisplayName())
		}
		if n.Up && len(n.HangingFiles) > 0 {
			add("%s cannot finish reading %s, and uses the previous content; check the file system", n.DisplayName(), text.List(n.HangingFiles))
		}
		if n.Up && n.Build != "" && !slices.Contains(builds, n.Build) {
			builds = append(builds, n.Build)
		}
	}
	if len(builds) > 1 {
		add("the nodes run different builds: %s", text.List(builds))
	}
	switch offsets := describeClockOffsets(r.Nodes); {
	case r.Reason == describeClockAhead(r.Nodes):
	case clockAheadMilli(r.Nodes) > clockOffsetMaxMilli:
		add("%s", describeClockAhead(r.Nodes))
	case len(offsets) > 0:
		add("cluster time differs from the wall clocks: it is %s; check that the clocks are synchronized", text.List(offsets))
	}
	if v.state.Version < op.Newest {
		add("the upgrade to cluster version %s is not finalized, so newer features are off", op.Newest)
	}
}

// operations describes the changes in progress.
func (v *view) operations(r *Report) []string {
	all := []string{}
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.Up && n.StopReason != "" {
			all = append(all, n.DisplayName()+" waits to stop: "+n.StopReason)
		}
	}
	for _, p := range r.Replacements {
		all = append(all, "filling the replaced disk of "+p.Node+": "+p.progress())
	}
	for i := range r.Nodes {
		if departure := r.Nodes[i].departure(); departure != "" {
			all = append(all, departure)
		}
	}
	for _, c := range v.state.Changes {
		switch c.Kind {
		case placement.Split:
			all = append(all, fmt.Sprintf("splitting partition %d at slot %d", c.Range, c.At.Slot))
		case placement.Merge:
			all = append(all, fmt.Sprintf("merging partitions %d and %d", c.Range, c.Other))
		default:
			all = append(all, describeMove(v.state, c.Range, c.From, c.To))
		}
	}
	return all
}

func describeMove(s *placement.State, id uint32, from, to string) string {
	switch {
	case from != "" && to != "":
		return fmt.Sprintf("moving a replica of %s from %s to %s", placement.GroupName(id), s.DisplayName(from), s.DisplayName(to))
	case to != "":
		return fmt.Sprintf("adding a replica of %s on %s", placement.GroupName(id), s.DisplayName(to))
	case from != "":
		return fmt.Sprintf("removing the replica of %s from %s", placement.GroupName(id), s.DisplayName(from))
	}
	return "changing the replicas of " + placement.GroupName(id)
}
