package daemon

import (
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/app/version"
	"kahuna/internal/base/histogram"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/stats"
)

//go:generate go test -run ^TestMetricsReference$ . -rewrite

// collector is a prometheus.Collector of the metrics that a function returns.
type collector func() scrape

// Describe sends nothing, so the registry checks the metrics at each scrape instead of once.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(to chan<- prometheus.Metric) {
	for _, f := range c() {
		for _, sample := range f.samples {
			to <- sample
		}
	}
}

// family is a metric with one sample for each set of label values.
type family struct {
	desc    *prometheus.Desc
	samples []prometheus.Metric
}

func (f *family) gauge(value float64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstMetric(f.desc, prometheus.GaugeValue, value, labels...))
}

func (f *family) counter(value float64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstMetric(f.desc, prometheus.CounterValue, value, labels...))
}

func (f *family) histogram(count uint64, sum float64, buckets map[float64]uint64, labels ...string) {
	f.samples = append(f.samples, prometheus.MustNewConstHistogram(f.desc, count, sum, buckets, labels...))
}

// scrape is one reading of all metrics, in the order of the reference page.
type scrape []*family

// add adds a metric that has no sample yet.
func (e *scrape) add(name, help string, labels ...string) *family {
	f := &family{desc: prometheus.NewDesc("kahuna_"+name, help, labels, nil)}
	*e = append(*e, f)
	return f
}

func (e *scrape) gauge(name, help string, value float64) { e.add(name, help).gauge(value) }

func (e *scrape) counter(name, help string, value float64) { e.add(name, help).counter(value) }

func (e *scrape) durations(name, help string, d *histogram.Durations) {
	e.add(name, help).histogram(d.Read())
}

// Collector returns the source of all of Kahuna's own metrics.
func (k *kahunaNode) Collector() prometheus.Collector { return collector(k.scrape) }

func (k *kahunaNode) scrape() (e scrape) {
	s := k.node.Stats()
	report := k.health.Cached()
	k.clusterMetrics(&e, report)
	zoneMetrics(&e, report)
	k.maintenanceMetrics(&e, report)
	k.partitionMetrics(&e, &s)
	k.storageMetrics(&e, &s)
	k.clientMetrics(&e)
	k.transactionMetrics(&e)
	e.durations("commit_duration_seconds", "Time from proposing a log entry until a majority has it and the leader has applied it.",
		&s.Leading.Commit)
	e.durations("log_fsync_duration_seconds", "Time of each sync of the Raft log.",
		s.LogSyncTimes)
	e.durations("lock_wait_duration_seconds", "Time that successful LOCK ... WAIT calls were queued at this node.",
		&s.Leading.LockWait)
	e.durations("lock_hold_duration_seconds", "Time from grant to release of the holds that ended at this node.",
		&s.Leading.LockHold)
	expiries := e.add("lease_expiries_total", "Leases that ran out at this node: kind is lock for a hold, and lease for LEASE GRANT.", "kind")
	expiries.counter(float64(s.Leading.LockExpiries.Load()), "lock")
	expiries.counter(float64(s.Leading.LeaseExpiries.Load()), "lease")
	e.counter("peer_calls_total", "Calls to other nodes, including Raft messages and forwarded requests.", float64(k.node.Endpoint().Calls()))
	build := e.add("build_info", "Always 1. The labels identify the binary.", "version", "go_version")
	build.gauge(1, version.Get().Name(), runtime.Version())
	k.commandMetrics(&e)
	k.userMetrics(&e)
	k.backupMetrics(&e)
	k.certificateMetrics(&e)
	k.logMetrics(&e)
	e.counter("pubsub_messages_dropped_total", "Messages that this node gave up sending to another node, counted once per node.",
		float64(k.relay.Dropped()))
	e.counter("pubsub_subscribers_disconnected_total", "Subscribers that this node disconnected because messages or keyspace events were lost on the way to it.",
		float64(k.hub.Disconnected()))
	return e
}

// clusterMetrics describes the whole cluster as this node sees it.
func (k *kahunaNode) clusterMetrics(e *scrape, r *health.Report) {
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
	e.gauge("partitions_under_replicated", "Partitions of the cluster, including the meta group, with a replica that is missing, unreachable or catching up.",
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
		float64(k.health.Elections()))
}

// maintenanceMetrics describes the states that a rotation, a replacement or a restart passes through.
func (k *kahunaNode) maintenanceMetrics(e *scrape, r *health.Report) {
	e.gauge("cluster_secret_mismatches", "Members that refuse this node's cluster secret on a new connection.", float64(len(r.SecretMismatches)))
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
	waits := slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.ID == k.node.Identity().Node() && n.StopReason != "" })
	e.gauge("waiting_to_stop", "1 while this node delays its shutdown under shutdown-wait-ms, because the cluster needs it.", oneIf(waits))
}

func (k *kahunaNode) partitionMetrics(e *scrape, s *node.Stats) {
	state := k.node.Router().State()
	e.gauge("partitions", "Partitions with a replica on this node.", float64(s.Replicas))
	e.gauge("partitions_led", "Partitions that this node leads.", float64(s.Leaders))
	e.gauge("partitions_led_bytes", "Approximate stored size of the partitions that this node leads.", float64(s.LedBytes))
	e.gauge("operations_per_second", "Reads and writes per second of the partitions that this node leads, averaged over about a minute.",
		float64(s.OpsPerSec))
	e.gauge("cluster_version", "Cluster version as this node knows it.", float64(s.ClusterVersion))
	e.gauge("fault_tolerance", "How many more nodes may be lost now before a partition or the meta group loses its majority.",
		float64(s.FaultTolerance))
	e.gauge("foreign_nodes", "Addresses of join or of members at which this node has found a node of another cluster.",
		float64(len(k.node.Membership().Foreign())))
	e.gauge("broken_links", "Nodes that this node reaches only through a relay, because the direct link is broken.",
		float64(len(k.node.Endpoint().BrokenLinks())))
	e.gauge("clock_offset_seconds", "How far cluster time is ahead of this node's wall clock. NaN while the node has no contact with the timestamp oracle.",
		k.clockOffset())
	e.counter("consistency_checks_total", "Comparisons of a partition's replicas that this node has coordinated.",
		float64(s.Consistency.Checks))
	e.counter("consistency_checks_incomplete_total", "Comparisons that found no difference but lacked the checksum of some replica.",
		float64(s.Consistency.Incomplete))
	e.counter("consistency_mismatches_total", "Comparisons that found replicas with different checksums.",
		float64(s.Consistency.Mismatches))
	e.counter("consistency_rebuilds_total", "Replicas on this node that were discarded because they differed from the majority.",
		float64(s.Consistency.Rebuilds))
	e.gauge("replica_changes_in_flight", "Partitions in the cluster whose replica set is changing.",
		float64(state.InFlight(placement.SetReplicas)))
	e.gauge("splits_in_flight", "Partition splits in progress in the cluster.", float64(state.InFlight(placement.Split)))
	e.gauge("merges_in_flight", "Partition merges in progress in the cluster.", float64(state.InFlight(placement.Merge)))
	e.counter("operations_written_total", "Operations proposed to Raft logs.", float64(s.OpsWritten))
	e.counter("operations_read_total", "Read operations served without a log entry.", float64(s.OpsRead))
	e.gauge("operations_waiting", "Operations queued for a log entry.", float64(s.QueuedOps))
	e.gauge("lock_waiters", "Waiters for locks that this node leads, including recently detached ones.", float64(s.Waiters))
	e.gauge("locks_held", "Held locks in the partitions that this node leads.", float64(s.LocksHeld))
	e.gauge("leases", "Leases of LEASE GRANT in the partitions that this node leads.", float64(s.Leases))
	e.gauge("keys", "Keys of all databases in the partitions that this node leads.", float64(s.Keys))
	e.gauge("change_readers", "Clients blocked in KCHANGES on this node.", float64(s.Watchers))
	e.counter("change_pages_recent_total", "Always 0. Kept for compatibility.", 0)
	e.counter("change_pages_walked_total", "KCHANGES pages served.", float64(s.ChangePages))
}

func (k *kahunaNode) storageMetrics(e *scrape, s *node.Stats) {
	disk := k.node.GC().Disk()
	free, _ := disk.Free()
	e.gauge("record_cache_bytes", "Memory of the cache of current records.", float64(s.RecordCache.Bytes))
	e.counter("record_cache_hits_total", "Lookups that the cache of current records has answered.", float64(s.RecordCache.Hits))
	e.counter("record_cache_misses_total", "Lookups of records that were not cached.", float64(s.RecordCache.Misses))
	e.counter("log_entries_total", "Log entries proposed.", float64(s.Entries))
	e.counter("log_fsync_total", "Syncs of the Raft log.", float64(s.Log.Syncs))
	e.counter("log_written_bytes_total", "Bytes written to the log.", float64(s.Log.Bytes))
	e.counter("busy_poll_seconds_total", "Always 0. Kept for compatibility.", 0)
	e.gauge("log_bytes", "Size of the log's files.", float64(s.Log.DiskBytes))
	e.gauge("store_bytes", "Size of the store's tables.", float64(s.StoreBytes))
	e.gauge("history_safe_point_age_seconds", "Age of the safe point, which is how far back history is readable; 0 if there is none yet.",
		s.SafeAge.Seconds())
	e.gauge("history_holds", "Snapshot holds in the cluster.", float64(s.GC.Holds))
	e.counter("history_versions_collected_total", "Old versions and tombstones collected by the partitions that this node leads, or from its history files.",
		float64(s.GC.Collected))
	e.gauge("history_bytes", "Size of the readable old versions on this node, at the last periodic measurement.",
		float64(s.GC.HistoryBytes))
	e.gauge("history_bytes_max", "Limit for the old versions on this node.", float64(s.GC.HistoryBytesMax))
	e.gauge("history_excess_bytes", "Old versions above history-bytes-max that a hold or the ten-minute minimum keeps.",
		float64(s.GC.HistoryExcess))
	e.counter("history_early_advances_total", "Times that this node advanced the safe point because of history-bytes-max.",
		float64(s.GC.EarlyAdvances))
	e.gauge("disk_free_bytes", "Free space on the disk of the data directory.", float64(free))
	e.gauge("disk_reserve_bytes", "Free space below which writes are refused. It grows with the store's largest compaction.",
		float64(disk.Reserved()))
	e.gauge("writes_refused", "1 while writes are refused because the disk is nearly full.", oneIf(disk.Low()))
}

func (k *kahunaNode) clientMetrics(e *scrape) {
	s := k.server.Stats()
	e.gauge("memory_used_bytes", "Memory in use, including garbage that is not collected yet.", float64(memoryInfo().Used))
	e.gauge("memory_budget_bytes", "The effective memory-bytes-max.", float64(k.cfg.MemoryBytes))
	e.gauge("client_memory_bytes", "Memory reserved for the commands, replies and transactions of clients.",
		float64(s.Memory.UsedBytes))
	e.counter("memory_waits_total", "Times that a command waited for memory.", float64(s.Memory.Waits))
	e.counter("memory_refusals_total", "Commands refused for lack of memory.", float64(s.Memory.Refusals))
	e.gauge("connections", "Client connections.", float64(s.Connections))
	e.counter("connections_total", "Client connections accepted.", float64(s.ConnectionsTotal))
	e.counter("connections_rejected_total", "Client connections rejected.", float64(s.Rejected))
	e.counter("commands_total", "Commands received.", float64(s.Commands))
	e.counter("protocol_errors_total", "Connections closed for malformed input.", float64(s.ProtocolErrors))
	e.counter("panics_total", "Connections closed because of a panic in the server.", float64(s.Panics))
	e.counter("received_bytes_total", "Bytes received from clients.", float64(s.BytesIn))
	e.counter("sent_bytes_total", "Bytes sent to clients.", float64(s.BytesOut))
}

func (k *kahunaNode) transactionMetrics(e *scrape) {
	s := k.coord.Stats()
	e.counter("commits_total", "Write commands and transactions of this node's clients that have committed.", float64(s.Commits))
	e.counter("commits_cross_partition_total", "Those of kahuna_commits_total whose commit spanned several partitions.", float64(s.Crossing))
	e.counter("commits_shared_total", "Those of kahuna_commits_total that were contended and shared their commit with other connections.",
		float64(s.Shared))
	e.counter("transaction_conflicts_total", "Attempts of transactions and pipelines that ended in a conflict at this node.", float64(s.Conflicts))
}

// commandBounds are the buckets of the latency histogram.
var commandBounds = []time.Duration{100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

func (k *kahunaNode) commandMetrics(e *scrape) {
	h := k.handler.Load()
	times := e.add("command_duration_seconds", "Command latency, excluding time spent blocked. Pipelined commands count the latency of their batch.", "command")
	failures := e.add("command_errors_total", "Commands that failed during execution or were rejected before it.", "command", "when")
	for _, f := range h.Stats.Commands() {
		buckets := make(map[float64]uint64, len(commandBounds))
		for _, bound := range commandBounds {
			buckets[bound.Seconds()] = f.Within(bound)
		}
		times.histogram(uint64(f.Calls), f.Took.Seconds(), buckets, f.Name)
		failures.counter(float64(f.Failed), f.Name, "executed")
		failures.counter(float64(f.Rejected), f.Name, "rejected")
	}
	replies := e.add("errors_total", "Error replies by prefix. Prefixes that scripts invent count as other.", "prefix")
	other, byPrefix := h.Stats.Errors.Counts()
	for _, prefix := range stats.ServerPrefixes { // Zeros are exported, so that the first error shows as an increase.
		other -= byPrefix[prefix]
		replies.counter(float64(byPrefix[prefix]), prefix)
	}
	replies.counter(float64(other), "other")
}

func (k *kahunaNode) logMetrics(e *scrape) {
	var dropped uint64
	if k.logBuffer != nil {
		dropped = k.logBuffer.Dropped()
	}
	e.counter("log_lines_dropped_total", "Log lines, including audit entries, that were lost because standard error did not accept them.",
		float64(dropped))
}

func (k *kahunaNode) clockOffset() float64 {
	offset, known := k.node.TSO().Offset()
	if !known {
		return math.NaN()
	}
	return offset.Seconds()
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
