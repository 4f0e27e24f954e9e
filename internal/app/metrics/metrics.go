// Package metrics exports the counters of a server's components to Prometheus. docs/reference/metrics.md lists them.
package metrics

import (
	"runtime"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/app/version"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/logbuffer"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/pubsub"
	"kahuna/server"
	"kahuna/txn/coord"
)

// Collector is a prometheus.Collector that reads the components of a running server.
type Collector struct {
	Config      *config.Config
	Node        *node.Node
	Coordinator *coord.Coordinator
	Handler     *commands.Handler
	Server      *server.Server
	Health      *health.Service
	Backups     *backup.Scheduler
	Hub         *pubsub.Hub
	Relay       *pubsub.Relay
	Gate        *cpugate.Gate
	LogBuffer   *logbuffer.Writer // nil in a simulation
}

// Describe sends nothing, so the registry checks the metrics at each scrape instead of once.
func (*Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(to chan<- prometheus.Metric) {
	for _, f := range c.scrape() {
		for _, sample := range f.samples {
			to <- sample
		}
	}
}

// Descriptions describes all metrics, including those without a sample, in the order of the reference page.
func (c *Collector) Descriptions() (all []*prometheus.Desc) {
	for _, f := range c.scrape() {
		all = append(all, f.desc)
	}
	return all
}

func (c *Collector) scrape() (e scrape) {
	s := c.Node.Stats()
	report := c.Health.Cached()
	c.clusterMetrics(&e, report)
	zoneMetrics(&e, report)
	c.maintenanceMetrics(&e, report)
	c.partitionMetrics(&e, &s)
	c.storageMetrics(&e, &s)
	c.clientMetrics(&e)
	c.transactionMetrics(&e)
	e.durations("commit_duration_seconds", "Time from proposing a log entry until a majority has it and the leader has applied it.",
		&s.Leading.Commit)
	e.durations("log_fsync_duration_seconds", "Time of each sync of the Raft log.",
		s.LogSyncTimes)
	e.durations("lock_wait_duration_seconds", "Time that successful LOCK ... WAIT calls were queued at this node.",
		&s.Leading.LockWait)
	e.durations("lock_hold_duration_seconds", "Time from grant to release of the holds that ended at this node.",
		&s.Leading.LockHold)
	expiries := e.add("lease_expiries_total", "Holds and leases whose TTL ran out at this node: kind is lock for a hold, and lease for LEASE GRANT.", "kind")
	expiries.counter(float64(s.Leading.LockExpiries.Load()), "lock")
	expiries.counter(float64(s.Leading.LeaseExpiries.Load()), "lease")
	guards := e.add("guards_total", "Writes with a precondition in another partition that this node has checked as their leader: result is passed or refused.", "result")
	guards.counter(float64(s.Leading.GuardsPassed.Load()), "passed")
	guards.counter(float64(s.Leading.GuardsRefused.Load()), "refused")
	e.counter("peer_calls_total", "Calls to other nodes, including Raft messages and forwarded requests.", float64(c.Node.Endpoint().Calls()))
	build := e.add("build_info", "Always 1. The labels identify the binary.", "version", "go_version")
	build.gauge(1, version.Get().Name(), runtime.Version())
	c.commandMetrics(&e)
	c.userMetrics(&e)
	c.backupMetrics(&e)
	c.certificateMetrics(&e)
	c.logMetrics(&e)
	e.counter("pubsub_messages_dropped_total", "Messages that this node gave up sending to another node, counted once per node.",
		float64(c.Relay.Dropped()))
	e.counter("pubsub_subscribers_disconnected_total", "Subscribers that this node disconnected because messages or keyspace events were lost on the way to it.",
		float64(c.Hub.Disconnected()))
	return e
}
