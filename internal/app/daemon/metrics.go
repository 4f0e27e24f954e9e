package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/commands"
	"kahuna/internal/cluster/node"
	"kahuna/server"
)

//go:generate go test -run ^TestMetricsReference$ . -rewrite

// stats is the input of most metrics.
type stats struct {
	node   node.Stats
	server server.Stats
}

// metric is a value that is computed at scrape time.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*stats) float64
}

func counter(name, help string, value func(*stats) float64) metric {
	return metric{prometheus.NewDesc("kahuna_"+name, help, nil, nil), prometheus.CounterValue, value}
}

func gauge(name, help string, value func(*stats) float64) metric {
	return metric{prometheus.NewDesc("kahuna_"+name, help, nil, nil), prometheus.GaugeValue, value}
}

var metrics = []metric{
	gauge("partitions", "Partitions with a replica on this node.",
		func(f *stats) float64 { return float64(f.node.Replicas) }),
	gauge("partitions_led", "Partitions that this node leads.",
		func(f *stats) float64 { return float64(f.node.Leaders) }),
	gauge("partitions_led_bytes", "Approximate stored size of the partitions that this node leads.",
		func(f *stats) float64 { return float64(f.node.LedBytes) }),
	gauge("operations_per_second", "Reads and writes per second of the partitions that this node leads, averaged over about a minute.",
		func(f *stats) float64 { return float64(f.node.OpsPerSec) }),
	gauge("cluster_version", "Cluster version as this node knows it.",
		func(f *stats) float64 { return float64(f.node.ClusterVersion) }),
	gauge("fault_tolerance", "How many more nodes may be lost now before a partition or the meta group loses its majority.", func(f *stats) float64 { return float64(f.node.FaultTolerance) }),
	counter("consistency_checks_total", "Comparisons of a partition's replicas that this node has coordinated.", func(f *stats) float64 { return float64(f.node.Consistency.Checks) }),
	counter("consistency_checks_incomplete_total", "Comparisons that found no difference but lacked the checksum of some replica.", func(f *stats) float64 { return float64(f.node.Consistency.Incomplete) }),
	counter("consistency_mismatches_total", "Comparisons that found replicas with different checksums.", func(f *stats) float64 { return float64(f.node.Consistency.Mismatches) }),
	counter("consistency_rebuilds_total", "Replicas on this node that were discarded because they differed from the majority.", func(f *stats) float64 { return float64(f.node.Consistency.Rebuilds) }),
	gauge("replica_changes_in_flight", "Partitions in the cluster whose replica set is changing.",
		func(f *stats) float64 { return float64(f.node.Moving) }),
	gauge("splits_in_flight", "Partition splits in progress in the cluster.",
		func(f *stats) float64 { return float64(f.node.Splitting) }),
	gauge("merges_in_flight", "Partition merges in progress in the cluster.",
		func(f *stats) float64 { return float64(f.node.Merging) }),
	counter("operations_written_total", "Operations proposed to Raft logs.",
		func(f *stats) float64 { return float64(f.node.OpsWritten) }),
	counter("operations_read_total", "Read operations served without a log entry.",
		func(f *stats) float64 { return float64(f.node.OpsRead) }),
	gauge("operations_waiting", "Operations queued for a log entry.",
		func(f *stats) float64 { return float64(f.node.QueuedOps) }),
	gauge("lock_waiters", "Waiters for locks that this node leads, including recently detached ones.",
		func(f *stats) float64 { return float64(f.node.Waiters) }),
	gauge("change_readers", "Clients blocked in KCHANGES on this node.",
		func(f *stats) float64 { return float64(f.node.Watchers) }),
	counter("change_pages_recent_total", "KCHANGES pages served from the recent-changes buffer.",
		func(f *stats) float64 { return float64(f.node.ChangePagesBuffered) }),
	counter("change_pages_walked_total", "KCHANGES pages served from the store, by its change index or by a scan.",
		func(f *stats) float64 { return float64(f.node.ChangePagesScanned) }),
	counter("log_entries_total", "Log entries proposed.",
		func(f *stats) float64 { return float64(f.node.Entries) }),
	counter("log_fsync_total", "Syncs of the Raft log.",
		func(f *stats) float64 { return float64(f.node.LogSyncs) }),
	counter("log_written_bytes_total", "Bytes written to the log.",
		func(f *stats) float64 { return float64(f.node.LogWritten) }),
	counter("busy_poll_seconds_total", "Always 0. Kept for compatibility.",
		func(*stats) float64 { return 0 }),
	gauge("log_bytes", "Size of the log's files.",
		func(f *stats) float64 { return float64(f.node.LogBytes) }),
	gauge("store_bytes", "Size of the store's tables.",
		func(f *stats) float64 { return float64(f.node.StoreBytes) }),
	gauge("history_safe_point_age_seconds", "Age of the safe point, which is how far back history is readable; 0 if there is none yet.",
		func(f *stats) float64 { return float64(f.node.SafeAge) / 1000 }),
	gauge("history_holds", "Snapshot holds in the cluster.",
		func(f *stats) float64 { return float64(f.node.Holds) }),
	counter("history_versions_collected_total", "Old versions and tombstones collected by the partitions that this node leads.",
		func(f *stats) float64 { return float64(f.node.Collected) }),
	gauge("history_bytes_max", "Limit for the old versions on this node.", func(f *stats) float64 { return float64(f.node.HistoryBytesMax) }),
	gauge("history_excess_bytes", "Old versions above history-bytes-max that a hold or the ten-minute minimum keeps.", func(f *stats) float64 { return float64(f.node.HistoryExcess) }),
	counter("history_early_advances_total", "Times that this node advanced the safe point because of history-bytes-max.", func(f *stats) float64 { return float64(f.node.EarlyAdvances) }),
	gauge("disk_free_bytes", "Free space on the disk of the data directory.", func(f *stats) float64 { return float64(f.node.DiskFree) }),
	gauge("disk_reserve_bytes", "Free space below which writes are refused. It grows with the store's largest compaction.", func(f *stats) float64 { return float64(f.node.DiskReserved) }),
	gauge("writes_refused", "1 while writes are refused because the disk is nearly full.",
		func(f *stats) float64 { return float64(f.node.DiskLow) }),
	gauge("memory_budget_bytes", "The effective memory-bytes-max.", func(f *stats) float64 { return float64(f.node.MemoryBudget) }),
	gauge("client_memory_bytes", "Memory reserved for the commands, replies and transactions of clients.", func(f *stats) float64 { return float64(f.server.Memory.UsedBytes) }),
	counter("memory_waits_total", "Times that a command waited for memory.", func(f *stats) float64 { return float64(f.server.Memory.Waits) }),
	counter("memory_refusals_total", "Commands refused for lack of memory.", func(f *stats) float64 { return float64(f.server.Memory.Refusals) }),
	gauge("connections", "Client connections.",
		func(f *stats) float64 { return float64(f.server.Connections) }),
	counter("connections_total", "Client connections accepted.",
		func(f *stats) float64 { return float64(f.server.ConnectionsTotal) }),
	counter("connections_rejected_total", "Client connections rejected.",
		func(f *stats) float64 { return float64(f.server.Rejected) }),
	counter("commands_total", "Commands received.",
		func(f *stats) float64 { return float64(f.server.Commands) }),
	counter("protocol_errors_total", "Connections closed for malformed input.",
		func(f *stats) float64 { return float64(f.server.ProtocolErrors) }),
	counter("panics_total", "Connections closed because of a panic in the server.",
		func(f *stats) float64 { return float64(f.server.Panics) }),
	counter("received_bytes_total", "Bytes received from clients.",
		func(f *stats) float64 { return float64(f.server.BytesIn) }),
	counter("sent_bytes_total", "Bytes sent to clients.",
		func(f *stats) float64 { return float64(f.server.BytesOut) }),
}

// Per-command metrics.
var (
	commandTimes  = prometheus.NewDesc("kahuna_command_duration_seconds", "Command latency, excluding time spent blocked. Pipelined commands count the latency of their batch.", []string{"command"}, nil)
	commandErrors = prometheus.NewDesc("kahuna_command_errors_total", "Commands that failed during execution or were rejected before it.", []string{"command", "when"}, nil)
)

// commandBounds are the buckets of the latency histogram.
var commandBounds = []time.Duration{100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

// collector derives all metrics from one reading of the node's, server's and commands' statistics.
type collector struct {
	node     *node.Node
	server   *server.Server
	commands *commands.Handler
}

func collectors(n *node.Node, s *server.Server, h *commands.Handler) []prometheus.Collector {
	return []prometheus.Collector{collector{n, s, h}}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range metrics {
		to <- m.desc
	}
	to <- commandTimes
	to <- commandErrors
}

// Collect implements prometheus.Collector.
func (c collector) Collect(to chan<- prometheus.Metric) {
	all := stats{c.node.Stats(), c.server.Stats()}
	for _, m := range metrics {
		to <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&all))
	}
	for _, f := range c.commands.Stats().Commands() {
		buckets := make(map[float64]uint64, len(commandBounds))
		for _, bound := range commandBounds {
			buckets[bound.Seconds()] = f.Within(bound)
		}
		to <- prometheus.MustNewConstHistogram(commandTimes, uint64(f.Calls), f.Took.Seconds(), buckets, f.Name)
		to <- prometheus.MustNewConstMetric(commandErrors, prometheus.CounterValue, float64(f.Failed), f.Name, "executed")
		to <- prometheus.MustNewConstMetric(commandErrors, prometheus.CounterValue, float64(f.Rejected), f.Name, "rejected")
	}
}
