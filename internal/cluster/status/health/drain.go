package health

import "kahuna/internal/cluster/placement"

// DrainWarning returns the fault tolerance that the cluster lacks once the node with an ID is drained, or "". It assumes
// that the other drains finish too, that nodes that are down stay down, and that spare nodes take over their replicas.
func (r *Report) DrainWarning(id string) string {
	remaining, up := 0, 0
	zones := placement.ZoneSizes{}
	for _, n := range r.Nodes {
		if n.ID == id || n.Replaced || n.Status != placement.Active.String() {
			continue
		}
		remaining++
		if n.Up {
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
			return "after this drain, the cluster has no fault tolerance, so the failure of one more node can stop it"
		}
		if r.ZoneTolerance.Tolerant && !zones.Tolerates(voters) {
			warning = "after this drain, the loss of one zone can stop the cluster"
		}
	}
	return warning
}
