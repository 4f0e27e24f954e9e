package health

import (
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
)

// departure describes the node's drain or removal. It returns "" if there is none, or if it has finished.
func (n *Node) departure() string {
	switch {
	case n.Status == placement.Leaving.String() && !n.Replaced:
		return "removing node " + n.DisplayName()
	case n.Status == placement.Draining.String() && !n.Drained:
		return "draining node " + n.DisplayName()
	}
	return ""
}

// departures describes the drains and removals that have not finished, with their progress.
func (r *Report) departures() (all []string) {
	for i := range r.Nodes {
		n := &r.Nodes[i]
		departure := n.departure()
		if departure == "" {
			continue
		}
		if n.GroupsLeft > 0 {
			departure += " (" + text.Count(n.GroupsLeft, "group") + " left)"
		}
		all = append(all, departure)
	}
	return all
}

// measureDrains sets Drained and GroupsLeft of the nodes, by the same rule as NODE INFO.
func (v *view) measureDrains() {
	limits := placement.DefaultLimits()
	var reports placement.Reports
	for id, n := range v.nodes {
		status := v.state.Node(id).Status
		if status == placement.Active {
			continue
		}
		if reports == nil {
			reports = v.reports(limits)
		}
		progress := placement.Drained(v.state, reports, limits, id)
		n.GroupsLeft = progress.Total - progress.Done
		n.Drained = status == placement.Draining && n.GroupsLeft == 0
	}
}

// reports expresses the view as the reports of the nodes, which are live or dead by the given limits.
func (v *view) reports(limits placement.Limits) placement.Reports {
	reports := placement.Reports{}
	for id, n := range v.nodes {
		report := placement.NodeReport{Unheard: !n.Up, DiskFull: n.WritesRefused}
		if v.dead[id] {
			report.Age = limits.DeadAfter
		}
		reports[id] = report
	}
	for _, g := range v.groups {
		leader, known := reports[g.Leader]
		if !known {
			continue
		}
		replica := placement.ReplicaReport{Range: g.ID, Leads: true, Term: g.Term}
		for _, voter := range g.Voters {
			replica.Members = append(replica.Members, placement.Member{ID: voter.Node, Voter: true, Live: voter.Reachable, CaughtUp: voter.CaughtUp})
		}
		leader.Replicas = append(leader.Replicas, replica)
		reports[g.Leader] = leader
	}
	return reports
}

// drained reports whether a node may be down: it is drained, or it is draining or leaving and is assigned no group.
func (v *view) drained(id string) bool {
	unassigned := v.nodes[id].Replicas == 0 && !slices.Contains(v.state.MetaVoters, id)
	return v.nodes[id].Drained || v.state.Node(id).Status != placement.Active && unassigned
}

// DrainWarning returns the fault tolerance that the cluster lacks once the node with an ID is drained and stopped, or "".
// It assumes that the other drains finish too, that nodes that are down stay down, and that spare nodes take over their replicas.
func (r *Report) DrainWarning(id string) string {
	remaining, up := 0, 0
	zones := placement.ZoneSizes{}
	for _, n := range r.Nodes {
		if n.ID == id || n.Replaced || n.Status != placement.Active.String() {
			continue
		}
		remaining++
		if n.Up && !n.WritesRefused {
			up++
			zones[n.Zone]++
		}
	}
	warning := ""
	for _, p := range r.Partitions {
		if p.ID == 0 { // The meta group adapts its size to the nodes.
			continue
		}
		voters := min(len(p.Replicas), remaining)
		quorum := voters/2 + 1
		if min(voters, up) <= quorum {
			return "while this node is stopped, the cluster has no fault tolerance, so the failure of one more node can stop it"
		}
		if r.ZoneTolerance.Tolerant && !zones.Tolerates(voters) {
			warning = "while this node is stopped, the loss of one zone can stop the cluster"
		}
	}
	return warning
}
