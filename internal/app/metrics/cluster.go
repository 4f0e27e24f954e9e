package metrics

import (
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// clusterMetrics describes the whole cluster as this node sees it.
func (c *Collector) clusterMetrics(e *scrape, r *health.Report) {
	e.gauge("cluster_health", "The verdict of kahuna status: 0 healthy, 1 degraded, 2 unavailable.", float64(r.Verdict.Severity()))
	e.gauge("nodes", "Members of the cluster.", float64(len(r.Nodes)))
	e.gauge("nodes_down", "Members of the cluster that this node cannot reach, except those that a new node has replaced.", float64(len(r.NodesDown())))
	var leaderless, underReplicated float64
	for _, p := range r.Partitions {
		leaderless += oneIf(p.Leader == "")
		underReplicated += oneIf(p.UnderReplicated)
	}
	e.gauge("partitions_leaderless", "Partitions of the cluster, including the meta group, with no leader that this node can reach.",
		leaderless)
	e.gauge("partitions_under_replicated", "Partitions of the cluster, including the meta group, with a replica that is missing, unreachable, catching up or on a full disk.",
		underReplicated)
	lag, down, slow := map[string]uint64{}, map[string]bool{}, map[string]bool{} // Names need not be unique.
	for _, n := range r.Nodes {
		if n.Replaced {
			continue
		}
		name := text.Escape(n.Name)
		lag[name] = max(lag[name], n.Lag)
		down[name] = down[name] || !n.Up
		slow[name] = slow[name] || n.Up && n.SlowDisk
	}
	replicaLag := e.add("replica_lag_entries", "Log entries by which the slowest replica of a node is behind; 0 while all are caught up.", "node")
	nodeDown := e.add("node_down", "1 if this node cannot reach the member.", "node")
	slowDisk := e.add("node_slow_disk", "1 if the member gives up its leaderships because its disk is much slower than most.", "node")
	for name, entries := range lag {
		replicaLag.gauge(float64(entries), name)
		nodeDown.gauge(oneIf(down[name]), name)
		slowDisk.gauge(oneIf(slow[name]), name)
	}
	e.counter("leader_changes_total", "Elections in the cluster that this node has observed, including leadership transfers.",
		float64(c.Health.Elections()))
}

// maintenanceMetrics describes the states that a rotation, a replacement or a restart passes through.
func (c *Collector) maintenanceMetrics(e *scrape, r *health.Report) {
	e.gauge("cluster_secret_mismatches", "Members that refuse this node's cluster secret on a new connection.", float64(len(r.SecretMismatches)))
	unusable := e.add("certificate_unusable", "1 if others would refuse the certificate that this node uses, or the one in its files.", "setting")
	for _, setting := range []string{health.PeerCertificate, health.ClientCertificate} {
		named := func(certificate health.UnusableCertificate) bool { return certificate.Setting == setting }
		unusable.gauge(oneIf(slices.ContainsFunc(r.UnusableCertificates, named)), setting)
	}
	missing := map[string]int{} // Names need not be unique, and a disk can be replaced twice.
	for _, n := range r.Nodes {
		if !n.Replaced {
			missing[text.Escape(n.Name)] = 0
		}
	}
	for _, p := range r.Replacements {
		missing[text.Escape(p.Node)] += p.Replicas - p.Restored
	}
	restoring := e.add("replaced_disk_replicas_missing", "Replicas that are not restored yet after the node has started with an empty disk.", "node")
	for name, replicas := range missing {
		restoring.gauge(float64(replicas), name)
	}
	waits := slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.ID == c.Node.Identity().Node() && n.StopReason != "" })
	e.gauge("waiting_to_stop", "1 while this node delays its shutdown under shutdown-wait-ms, because the cluster needs it.", oneIf(waits))
}

// zoneMetrics describes what the loss of a zone would cost.
func zoneMetrics(e *scrape, r *health.Report) {
	z := &r.ZoneTolerance
	e.gauge("zones", "Zones of the cluster's nodes.", float64(len(z.Zones)))
	e.gauge("zone_tolerance", "1 if any one zone may be lost now.", oneIf(z.Tolerant))
	e.gauge("zone_loss_recoverable", "1 if every acknowledged write is on disk in two zones.", oneIf(z.Lossless))
	needed := e.add("zone_needed", "1 if the cluster has several zones, and some partition or the meta group would lose its majority without this one.", "zone")
	byName := map[string]bool{}
	for i := range r.Nodes {
		zone := r.Nodes[i].Zone
		byName[text.Escape(zone)] = slices.Contains(z.Needed, zone)
	}
	for name, isNeeded := range byName {
		needed.gauge(oneIf(isNeeded), name)
	}
}
