package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/commands"
	cluster "kahuna/internal/cluster/node"
	"kahuna/server"
)

// figures are what most metrics are taken from.
type figures struct {
	node   cluster.Stats
	server server.Stats
}

// metric is a figure that is read when it is asked for.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*figures) float64
}

func counter(name, help string, value func(*figures) float64) metric {
	return metric{prometheus.NewDesc("kahuna_"+name, help, nil, nil), prometheus.CounterValue, value}
}

func gauge(name, help string, value func(*figures) float64) metric {
	return metric{prometheus.NewDesc("kahuna_"+name, help, nil, nil), prometheus.GaugeValue, value}
}

var metrics = []metric{
	gauge("partitions", "Partitions with a replica on this node.", func(f *figures) float64 { return float64(f.node.Replicas) }),
	gauge("partitions_led", "Partitions that this node leads.", func(f *figures) float64 { return float64(f.node.Leaders) }),
	gauge("partitions_led_bytes", "Size in the store of the partitions that this node leads, about.", func(f *figures) float64 { return float64(f.node.LedBytes) }),
	gauge("operations_per_second", "Reads and writes of the partitions that this node leads, over the last minute or so.", func(f *figures) float64 { return float64(f.node.OpsPerSec) }),
	gauge("replica_changes_in_flight", "Partitions whose replicas change, in the whole cluster.", func(f *figures) float64 { return float64(f.node.Moving) }),
	gauge("splits_in_flight", "Splits of partitions on their way, in the whole cluster.", func(f *figures) float64 { return float64(f.node.Splitting) }),
	gauge("merges_in_flight", "Merges of partitions on their way, in the whole cluster.", func(f *figures) float64 { return float64(f.node.Merging) }),
	counter("operations_written_total", "Operations that were put into logs.", func(f *figures) float64 { return float64(f.node.OpsWritten) }),
	counter("operations_read_total", "Operations that were read without a log entry.", func(f *figures) float64 { return float64(f.node.OpsRead) }),
	gauge("operations_waiting", "Operations that wait for a log entry.", func(f *figures) float64 { return float64(f.node.Waiting) }),
	gauge("lock_waiters", "Owners that wait for locks that this node leads, and those who left in the last seconds.", func(f *figures) float64 { return float64(f.node.Waiters) }),
	gauge("change_readers", "Readers that wait for changes at this node (KCHANGES BLOCK).", func(f *figures) float64 { return float64(f.node.Readers) }),
	counter("change_pages_recent_total", "Pages of changes that were read here by looking at the names that had changed lately.", func(f *figures) float64 { return float64(f.node.Recent) }),
	counter("change_pages_walked_total", "Pages of changes that were read here by going through all names with the prefix.", func(f *figures) float64 { return float64(f.node.Walked) }),
	counter("log_entries_total", "Log entries that were proposed.", func(f *figures) float64 { return float64(f.node.Entries) }),
	counter("log_fsync_total", "Times the log was synced to the disk.", func(f *figures) float64 { return float64(f.node.LogSyncs) }),
	counter("log_written_bytes_total", "Bytes written to the log.", func(f *figures) float64 { return float64(f.node.LogWritten) }),
	counter("busy_poll_seconds_total", "Always 0. Kept for compatibility.", func(*figures) float64 { return 0 }),
	gauge("log_bytes", "Size of the log's files.", func(f *figures) float64 { return float64(f.node.LogBytes) }),
	gauge("store_bytes", "Size of the store's tables.", func(f *figures) float64 { return float64(f.node.StoreBytes) }),
	gauge("history_safe_point_age_seconds", "How far back the history is kept: the age of the safe point. 0 before there is one.", func(f *figures) float64 { return float64(f.node.SafeAge) / 1000 }),
	gauge("history_holds", "SNAPSHOT HOLDs in the cluster.", func(f *figures) float64 { return float64(f.node.Holds) }),
	counter("history_versions_collected_total", "Old versions and deletions that partitions led here have collected.", func(f *figures) float64 { return float64(f.node.Collected) }),
	gauge("writes_refused", "1 while writes are refused because the disk is nearly full.", func(f *figures) float64 { return float64(f.node.DiskLow) }),
	gauge("connections", "Client connections.", func(f *figures) float64 { return float64(f.server.Connections) }),
	counter("connections_total", "Client connections since the start.", func(f *figures) float64 { return float64(f.server.ConnectionsTotal) }),
	counter("connections_rejected_total", "Connections that were turned away.", func(f *figures) float64 { return float64(f.server.Rejected) }),
	counter("commands_total", "Commands that were received.", func(f *figures) float64 { return float64(f.server.Commands) }),
	counter("protocol_errors_total", "Connections closed for malformed input.", func(f *figures) float64 { return float64(f.server.ProtocolErrors) }),
	counter("panics_total", "Sessions ended by a defect of the server.", func(f *figures) float64 { return float64(f.server.Panics) }),
	counter("received_bytes_total", "Bytes received from clients.", func(f *figures) float64 { return float64(f.server.BytesIn) }),
	counter("sent_bytes_total", "Bytes sent to clients.", func(f *figures) float64 { return float64(f.server.BytesOut) }),
}

// Metrics of each command that was called.
var (
	commandTimes  = prometheus.NewDesc("kahuna_command_duration_seconds", "How long commands took on this node. Those of a pipeline that ran together each took as long as all of them; waiting for a lock or a change does not count.", []string{"command"}, nil)
	commandErrors = prometheus.NewDesc("kahuna_command_errors_total", "Commands that were answered an error, or rejected before they were executed.", []string{"command", "when"}, nil)
)

// commandBounds are those of the histogram.
var commandBounds = []time.Duration{100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

// collector gives all metrics from one look at the node, the server and the commands.
type collector struct {
	node     *cluster.Node
	server   *server.Server
	commands *commands.Handler
}

func collectors(n *cluster.Node, s *server.Server, h *commands.Handler) []prometheus.Collector {
	return []prometheus.Collector{collector{n, s, h}}
}

// Describe lists the metrics.
func (c collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range metrics {
		to <- m.desc
	}
	to <- commandTimes
	to <- commandErrors
}

// Collect reads them.
func (c collector) Collect(to chan<- prometheus.Metric) {
	all := figures{c.node.Stats(), c.server.Stats()}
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
