package daemon

import (
	"math"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/app/config"
	"kahuna/internal/app/version"
	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/server"
)

//go:generate go test -run ^TestMetricsReference$ . -rewrite

// sample is one reading of a server's statistics, from which INFO and most metrics are computed.
type sample struct {
	node.Stats
	server server.Stats
	state  *placement.State
	node   *node.Node
	cfg    *config.Config
}

func (k *kahunaNode) sample() *sample {
	return &sample{Stats: k.node.Stats(), server: k.server.Stats(), state: k.node.Router().State(), node: k.node, cfg: k.cfg}
}

// metric is a value that is computed at scrape time.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*sample) float64
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("kahuna_"+name, help, labels, nil)
}

func counter(name, help string, value func(*sample) float64) metric {
	return metric{describe(name, help), prometheus.CounterValue, value}
}

// counterFunc returns the collector of a counter that a component keeps.
func counterFunc(name, help string, value func() int64) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "kahuna_" + name, Help: help}, func() float64 { return float64(value()) })
}

func gauge(name, help string, value func(*sample) float64) metric {
	return metric{describe(name, help), prometheus.GaugeValue, value}
}

var metrics = []metric{
	gauge("partitions", "Partitions with a replica on this node.",
		func(s *sample) float64 { return float64(s.Replicas) }),
	gauge("partitions_led", "Partitions that this node leads.",
		func(s *sample) float64 { return float64(s.Leaders) }),
	gauge("partitions_led_bytes", "Approximate stored size of the partitions that this node leads.",
		func(s *sample) float64 { return float64(s.LedBytes) }),
	gauge("operations_per_second", "Reads and writes per second of the partitions that this node leads, averaged over about a minute.",
		func(s *sample) float64 { return float64(s.OpsPerSec) }),
	gauge("cluster_version", "Cluster version as this node knows it.",
		func(s *sample) float64 { return float64(s.ClusterVersion) }),
	gauge("fault_tolerance", "How many more nodes may be lost now before a partition or the meta group loses its majority.", func(s *sample) float64 { return float64(s.FaultTolerance) }),
	gauge("foreign_nodes", "Addresses of join or of members at which this node has found a node of another cluster.",
		func(s *sample) float64 { return float64(len(s.node.Membership().Foreign())) }),
	gauge("clock_offset_seconds", "How far cluster time is ahead of this node's wall clock. NaN while the node has no contact with the timestamp oracle.",
		clockOffset),
	counter("consistency_checks_total", "Comparisons of a partition's replicas that this node has coordinated.", func(s *sample) float64 { return float64(s.Consistency.Checks) }),
	counter("consistency_checks_incomplete_total", "Comparisons that found no difference but lacked the checksum of some replica.", func(s *sample) float64 { return float64(s.Consistency.Incomplete) }),
	counter("consistency_mismatches_total", "Comparisons that found replicas with different checksums.", func(s *sample) float64 { return float64(s.Consistency.Mismatches) }),
	counter("consistency_rebuilds_total", "Replicas on this node that were discarded because they differed from the majority.", func(s *sample) float64 { return float64(s.Consistency.Rebuilds) }),
	gauge("replica_changes_in_flight", "Partitions in the cluster whose replica set is changing.",
		func(s *sample) float64 { return float64(s.state.InFlight(placement.SetReplicas)) }),
	gauge("splits_in_flight", "Partition splits in progress in the cluster.",
		func(s *sample) float64 { return float64(s.state.InFlight(placement.Split)) }),
	gauge("merges_in_flight", "Partition merges in progress in the cluster.",
		func(s *sample) float64 { return float64(s.state.InFlight(placement.Merge)) }),
	counter("operations_written_total", "Operations proposed to Raft logs.",
		func(s *sample) float64 { return float64(s.OpsWritten) }),
	counter("operations_read_total", "Read operations served without a log entry.",
		func(s *sample) float64 { return float64(s.OpsRead) }),
	gauge("operations_waiting", "Operations queued for a log entry.",
		func(s *sample) float64 { return float64(s.QueuedOps) }),
	gauge("lock_waiters", "Waiters for locks that this node leads, including recently detached ones.",
		func(s *sample) float64 { return float64(s.Waiters) }),
	gauge("locks_held", "Held locks in the partitions that this node leads.", func(s *sample) float64 { return float64(s.LocksHeld) }),
	gauge("leases", "Leases of LEASE GRANT in the partitions that this node leads.", func(s *sample) float64 { return float64(s.Leases) }),
	gauge("keys", "Keys of all databases in the partitions that this node leads.", func(s *sample) float64 { return float64(s.Keys) }),
	gauge("change_readers", "Clients blocked in KCHANGES on this node.",
		func(s *sample) float64 { return float64(s.Watchers) }),
	counter("change_pages_recent_total", "Always 0. Kept for compatibility.",
		func(*sample) float64 { return 0 }),
	counter("change_pages_walked_total", "KCHANGES pages served.",
		func(s *sample) float64 { return float64(s.ChangePages) }),
	gauge("record_cache_bytes", "Memory of the cache of current records.",
		func(s *sample) float64 { return float64(s.RecordCache.Bytes) }),
	counter("record_cache_hits_total", "Lookups that the cache of current records has answered.",
		func(s *sample) float64 { return float64(s.RecordCache.Hits) }),
	counter("record_cache_misses_total", "Lookups of records that were not cached.",
		func(s *sample) float64 { return float64(s.RecordCache.Misses) }),
	counter("log_entries_total", "Log entries proposed.",
		func(s *sample) float64 { return float64(s.Entries) }),
	counter("log_fsync_total", "Syncs of the Raft log.",
		func(s *sample) float64 { return float64(s.Log.Syncs) }),
	counter("log_written_bytes_total", "Bytes written to the log.",
		func(s *sample) float64 { return float64(s.Log.Bytes) }),
	counter("busy_poll_seconds_total", "Always 0. Kept for compatibility.",
		func(*sample) float64 { return 0 }),
	gauge("log_bytes", "Size of the log's files.",
		func(s *sample) float64 { return float64(s.Log.DiskBytes) }),
	gauge("store_bytes", "Size of the store's tables.",
		func(s *sample) float64 { return float64(s.StoreBytes) }),
	gauge("history_safe_point_age_seconds", "Age of the safe point, which is how far back history is readable; 0 if there is none yet.",
		func(s *sample) float64 { return s.SafeAge.Seconds() }),
	gauge("history_holds", "Snapshot holds in the cluster.",
		func(s *sample) float64 { return float64(s.GC.Holds) }),
	counter("history_versions_collected_total", "Old versions and tombstones collected by the partitions that this node leads, or from its history files.",
		func(s *sample) float64 { return float64(s.GC.Collected) }),
	gauge("history_bytes", "Size of the readable old versions on this node, at the last periodic measurement.",
		func(s *sample) float64 { return float64(s.GC.HistoryBytes) }),
	gauge("history_bytes_max", "Limit for the old versions on this node.", func(s *sample) float64 { return float64(s.GC.HistoryBytesMax) }),
	gauge("history_excess_bytes", "Old versions above history-bytes-max that a hold or the ten-minute minimum keeps.", func(s *sample) float64 { return float64(s.GC.HistoryExcess) }),
	counter("history_early_advances_total", "Times that this node advanced the safe point because of history-bytes-max.", func(s *sample) float64 { return float64(s.GC.EarlyAdvances) }),
	gauge("disk_free_bytes", "Free space on the disk of the data directory.", diskFree),
	gauge("disk_reserve_bytes", "Free space below which writes are refused. It grows with the store's largest compaction.", func(s *sample) float64 { return float64(s.node.GC().Disk().Reserved()) }),
	gauge("writes_refused", "1 while writes are refused because the disk is nearly full.",
		func(s *sample) float64 { return oneIf(s.node.GC().Disk().Low()) }),
	gauge("memory_used_bytes", "Memory in use, including garbage that is not collected yet.",
		func(*sample) float64 { return float64(memoryInfo().Used) }),
	gauge("memory_budget_bytes", "The effective memory-bytes-max.", func(s *sample) float64 { return float64(s.cfg.MemoryBytes) }),
	gauge("client_memory_bytes", "Memory reserved for the commands, replies and transactions of clients.", func(s *sample) float64 { return float64(s.server.Memory.UsedBytes) }),
	counter("memory_waits_total", "Times that a command waited for memory.", func(s *sample) float64 { return float64(s.server.Memory.Waits) }),
	counter("memory_refusals_total", "Commands refused for lack of memory.", func(s *sample) float64 { return float64(s.server.Memory.Refusals) }),
	gauge("connections", "Client connections.",
		func(s *sample) float64 { return float64(s.server.Connections) }),
	counter("connections_total", "Client connections accepted.",
		func(s *sample) float64 { return float64(s.server.ConnectionsTotal) }),
	counter("connections_rejected_total", "Client connections rejected.",
		func(s *sample) float64 { return float64(s.server.Rejected) }),
	counter("commands_total", "Commands received.",
		func(s *sample) float64 { return float64(s.server.Commands) }),
	counter("protocol_errors_total", "Connections closed for malformed input.",
		func(s *sample) float64 { return float64(s.server.ProtocolErrors) }),
	counter("panics_total", "Connections closed because of a panic in the server.",
		func(s *sample) float64 { return float64(s.server.Panics) }),
	counter("received_bytes_total", "Bytes received from clients.",
		func(s *sample) float64 { return float64(s.server.BytesIn) }),
	counter("sent_bytes_total", "Bytes sent to clients.",
		func(s *sample) float64 { return float64(s.server.BytesOut) }),
}

func clockOffset(s *sample) float64 {
	offset, known := s.node.TSO().Offset()
	if !known {
		return math.NaN()
	}
	return offset.Seconds()
}

func diskFree(s *sample) float64 {
	free, _ := s.node.GC().Disk().Free()
	return float64(free)
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

// timings are the histograms without labels.
var timings = []struct {
	desc  *prometheus.Desc
	value func(*sample) *histogram.Durations
}{
	{describe("commit_duration_seconds", "Time from proposing a log entry until a majority has it and the leader has applied it."),
		func(s *sample) *histogram.Durations { return &s.Leading.Commit }},
	{describe("log_fsync_duration_seconds", "Time of each sync of the Raft log."),
		func(s *sample) *histogram.Durations { return s.LogSyncTimes }},
	{describe("lock_wait_duration_seconds", "Time that successful LOCK ... WAIT calls were queued at this node."),
		func(s *sample) *histogram.Durations { return &s.Leading.LockWait }},
	{describe("lock_hold_duration_seconds", "Time from grant to release of the holds that ended at this node."),
		func(s *sample) *histogram.Durations { return &s.Leading.LockHold }},
}

var (
	leaseExpiries = describe("lease_expiries_total", "Leases that ran out at this node: kind is lock for a hold, and lease for LEASE GRANT.", "kind")
	buildInfo     = describe("build_info", "Always 1. The labels identify the binary.", "version", "go_version")
)

// collector derives metrics from one reading of the node's and the server's statistics.
type collector struct{ k *kahunaNode }

// Collectors returns the sources of all of Kahuna's own metrics.
func (k *kahunaNode) Collectors() []prometheus.Collector {
	return []prometheus.Collector{
		clusterCollector{k.health}, collector{k}, commandCollector{k.handler.Load()}, k.backups, k.certificates,
		counterFunc("pubsub_messages_dropped_total", "Messages that this node gave up sending to another node, counted once per node.", k.relay.Dropped),
		counterFunc("pubsub_subscribers_disconnected_total", "Subscribers that this node disconnected because messages or keyspace events were lost on the way to it.",
			k.hub.Disconnected),
	}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range metrics {
		to <- m.desc
	}
	for _, t := range timings {
		to <- t.desc
	}
	to <- leaseExpiries
	to <- buildInfo
}

// Collect implements prometheus.Collector.
func (c collector) Collect(to chan<- prometheus.Metric) {
	all := c.k.sample()
	for _, m := range metrics {
		to <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(all))
	}
	for _, t := range timings {
		count, sum, buckets := t.value(all).Read()
		to <- prometheus.MustNewConstHistogram(t.desc, count, sum, buckets)
	}
	to <- prometheus.MustNewConstMetric(leaseExpiries, prometheus.CounterValue, float64(all.Leading.LockExpiries.Load()), "lock")
	to <- prometheus.MustNewConstMetric(leaseExpiries, prometheus.CounterValue, float64(all.Leading.LeaseExpiries.Load()), "lease")
	to <- prometheus.MustNewConstMetric(buildInfo, prometheus.GaugeValue, 1, version.Get().Name(), runtime.Version())
}
