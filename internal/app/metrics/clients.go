package metrics

import (
	"time"

	"kahuna/internal/app/nodeinfo"
	"kahuna/internal/redis/stats"
)

func (c *Collector) clientMetrics(e *scrape) {
	s := c.Server.Stats()
	e.gauge("memory_used_bytes", "Memory in use, including garbage that is not collected yet.", float64(nodeinfo.Memory().Used))
	e.gauge("memory_budget_bytes", "The effective memory-bytes-max.", float64(c.Config.MemoryBytes))
	e.gauge("client_memory_bytes", "Memory reserved for the commands, replies and transactions of clients.",
		float64(s.Memory.UsedBytes))
	e.counter("memory_waits_total", "Times that a command waited for memory.", float64(s.Memory.Waits))
	e.counter("memory_refusals_total", "Commands refused for lack of memory.", float64(s.Memory.Refusals))
	e.gauge("connections", "Client connections.", float64(s.Connections))
	e.counter("connections_total", "Client connections accepted.", float64(s.ConnectionsTotal))
	e.counter("connections_rejected_total", "Client connections rejected.", float64(s.Rejected))
	e.gauge("watches", "Watches that clients have added with KWATCH on this node.", float64(c.Handler.WatchCount.Load()))
	e.counter("commands_total", "Commands received.", float64(s.Commands))
	e.counter("protocol_errors_total", "Connections closed for malformed input.", float64(s.ProtocolErrors))
	e.counter("panics_total", "Connections closed because of a panic in the server.", float64(s.Panics))
	e.counter("received_bytes_total", "Bytes received from clients.", float64(s.BytesIn))
	e.counter("sent_bytes_total", "Bytes sent to clients.", float64(s.BytesOut))
}

func (c *Collector) transactionMetrics(e *scrape) {
	s := c.Coordinator.Stats()
	e.counter("commits_total", "Write commands and transactions of this node's clients that have committed.", float64(s.Commits))
	e.counter("commits_cross_partition_total", "Those of kahuna_commits_total whose commit spanned several partitions.", float64(s.Crossing))
	e.counter("commits_shared_total", "Those of kahuna_commits_total that were contended and shared their commit with other connections.",
		float64(s.Shared))
	e.counter("transaction_conflicts_total", "Attempts of transactions and pipelines that ended in a conflict at this node.", float64(s.Conflicts))
	e.counter("guard_fallbacks_total", "Writes of this node's clients that guards could not decide, and that needed a commit across partitions.",
		float64(s.GuardFallbacks))
}

// commandBounds are the buckets of the latency histogram.
var commandBounds = []time.Duration{100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

func (c *Collector) commandMetrics(e *scrape) {
	h := c.Handler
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
