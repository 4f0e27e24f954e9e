package health

import (
	"strings"

	"kahuna/internal/cluster/placement"
)

// NextStep says what an operator should do about the verdict, or "" for a healthy cluster. It follows
// docs/operations/runbook.md.
func (r *Report) NextStep() string {
	down := strings.Join(r.NodesDown(), ", ")
	full := strings.Join(nodesWhere(r, func(n *Node) bool { return n.Up && n.WritesRefused }), ", ")
	drained := r.firstWhere(func(n *Node) bool { return n.Status == placement.Draining.String() })
	unreachable := r.firstWhere(func(n *Node) bool { return n.UnreachableAt != "" })
	lacksNodes := len(r.PartitionsWith(Degraded)) > 0 && r.CaughtUp
	switch {
	case r.Verdict == Healthy:
		return ""
	case len(r.ForeignNodes) > 0: // The nodes that are down may be the ones that it has replaced.
		return "Find out whether the other cluster at " + strings.Join(r.ForeignNodes, ", ") + " has replaced this one. Until then, start no " +
			"node and create no new cluster from this one. Stop the cluster that must go, and empty its data directories (runbook: KahunaForeignCluster)."
	case len(r.SecretMismatches) > 0: // It is also why nodes are down or links are broken.
		return "Give all nodes the same cluster-secret-file, which takes effect without a restart. Restart no node until then " +
			"(runbook: KahunaSecretsDiffer)."
	case len(r.UnusableCertificates) > 0: // It can also be why nodes are down.
		c := r.UnusableCertificates[0]
		return "Replace the " + c.Setting + " of " + c.Node + ", which takes effect without a restart. Restart no node until then " +
			"(runbook: KahunaCertificateUnusable)."
	case unreachable != nil:
		return "Correct the advertise-host of " + unreachable.DisplayName() + " and restart it, or open the firewall: the node is running, " +
			"but the others cannot reach it at " + unreachable.UnreachableAt + ", which it advertises (runbook: KahunaNodeDown)."
	case r.Verdict == Unavailable && down != "" && full != "":
		return "Free disk space on " + full + ", and start " + down + " or repair the network (runbook: KahunaUnavailable)."
	case r.Verdict == Unavailable && down != "":
		return "Start " + down + ", or repair the network; no data is lost while the disks survive. " +
			"If they are gone, use kahuna recover or restore a backup (runbook: KahunaUnavailable)."
	case full != "":
		return "Free disk space or enlarge the disk; writes then resume (runbook: KahunaWritesRefused)."
	case r.Verdict == Unavailable && len(r.Replacements) > 1:
		return "Several disks were replaced. If this lasts, a majority of some partition's disks is gone: " +
			"use kahuna recover or restore a backup (runbook: KahunaUnavailable)."
	case r.Verdict == Unavailable:
		return "An election takes a few seconds. If this lasts, read the logs of the nodes, and check their disks and the network between them " +
			"(runbook: KahunaUnavailable)."
	case down != "" && !lacksNodes: // With lacksNodes, only drained nodes can be down.
		first := r.firstWhere(func(n *Node) bool { return !n.Up && !n.Replaced })
		return "Restart " + down + ". If " + first.DisplayName() + " will not return, replace it and run NODE LEAVE " + first.argument() + " afterwards. " +
			"Do not stop another node meanwhile (runbook: KahunaNodeDown)."
	case len(r.BrokenLinks) > 0:
		l := r.BrokenLinks[0]
		meanwhile := "Keep " + l.Relay + " running meanwhile"
		if l.Relay == "" {
			meanwhile = "Commands that need this link can fail meanwhile"
		}
		return "Repair the network between the peer ports of " + l.From + " and " + l.To + ". " + meanwhile + " (runbook: KahunaBrokenLink)."
	case len(r.slowDisks()) > 0:
		return "Check the disk of " + strings.Join(r.slowDisks(), ", ") + ", and repair or replace it. The other nodes take over " +
			"the leaderships meanwhile, so keep them running (runbook: KahunaSlowNode)."
	case len(r.Replacements) > 0:
		return "Wait for the copies before you stop a node. A higher copy-bytes-per-second speeds them up (runbook: KahunaDiskReplaced)."
	case lacksNodes && drained != nil:
		return "When " + drained.DisplayName() + " runs again after its maintenance, end the drain with NODE DRAIN " + drained.argument() + " OFF, or add a node. " +
			"Do not stop another node meanwhile (runbook: KahunaUnderReplicated)."
	case lacksNodes:
		return "Add a node, or lower the number of replicas with CONFIG SET replication-factor (runbook: KahunaUnderReplicated)."
	case len(r.PartitionsWith(Degraded)) > 0:
		return "Wait for the replicas to catch up before you stop a node. If the lag does not fall, check that node's disk and network " +
			"(runbook: KahunaUnderReplicated)."
	}
	return "Correct the cause above. The nodes' logs have the details."
}
