package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// clusterGauges describe the whole cluster as this node sees it.
var clusterGauges = []struct {
	desc  *prometheus.Desc
	value func(*health.Report) int
}{
	{describe("cluster_health", "The verdict of kahuna status: 0 healthy, 1 degraded, 2 unavailable."),
		func(r *health.Report) int { return r.Verdict.Severity() }},
	{describe("nodes", "Members of the cluster."), func(r *health.Report) int { return len(r.Nodes) }},
	{describe("nodes_down", "Members of the cluster that this node cannot reach."), func(r *health.Report) int { return len(r.NodesDown()) }},
	{describe("partitions_leaderless", "Partitions of the cluster, including the meta group, with no leader that this node can reach."),
		countPartitions(func(p health.Partition) bool { return p.Leader == "" })},
	{describe("partitions_under_replicated", "Partitions of the cluster, including the meta group, with a replica that is missing, unreachable or catching up."),
		countPartitions(func(p health.Partition) bool { return p.UnderReplicated })},
}

func countPartitions(match func(health.Partition) bool) func(*health.Report) int {
	return func(r *health.Report) (n int) {
		for _, p := range r.Partitions {
			if match(p) {
				n++
			}
		}
		return n
	}
}

var (
	replicaLag    = describe("replica_lag_entries", "Log entries by which the slowest replica of a node is behind; 0 while all are caught up.", "node")
	nodeDown      = describe("node_down", "1 if this node cannot reach the member.", "node")
	leaderChanges = describe("leader_changes_total", "Elections in the cluster that this node has observed, including leadership transfers.")
)

// clusterCollector exports the health report.
type clusterCollector struct{ health *health.Service }

// Describe implements prometheus.Collector.
func (clusterCollector) Describe(to chan<- *prometheus.Desc) {
	for _, g := range clusterGauges {
		to <- g.desc
	}
	to <- replicaLag
	to <- nodeDown
	to <- leaderChanges
}

// Collect implements prometheus.Collector.
func (c clusterCollector) Collect(to chan<- prometheus.Metric) {
	r := c.health.Cached()
	for _, g := range clusterGauges {
		to <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, float64(g.value(r)))
	}
	lag, down := map[string]uint64{}, map[string]float64{} // Names need not be unique.
	for _, n := range r.Nodes {
		name := text.Escape(n.Name)
		lag[name] = max(lag[name], n.Lag)
		if !n.Up {
			down[name] = 1
		}
	}
	for name, entries := range lag {
		to <- prometheus.MustNewConstMetric(replicaLag, prometheus.GaugeValue, float64(entries), name)
		to <- prometheus.MustNewConstMetric(nodeDown, prometheus.GaugeValue, down[name], name)
	}
	to <- prometheus.MustNewConstMetric(leaderChanges, prometheus.CounterValue, float64(c.health.Elections()))
}
