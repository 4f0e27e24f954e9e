package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/commands"
	cmdstats "kahuna/internal/redis/stats"
)

var (
	errorReplies  = describe("errors_total", "Error replies by prefix. Prefixes that scripts invent count as other.", "prefix")
	commandTimes  = prometheus.NewDesc("kahuna_command_duration_seconds", "Command latency, excluding time spent blocked. Pipelined commands count the latency of their batch.", []string{"command"}, nil)
	commandErrors = prometheus.NewDesc("kahuna_command_errors_total", "Commands that failed during execution or were rejected before it.", []string{"command", "when"}, nil)
)

// commandBounds are the buckets of the latency histogram.
var commandBounds = []time.Duration{100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second}

// commandCollector exports the statistics of commands.
type commandCollector struct{ commands *commands.Handler }

// Describe implements prometheus.Collector.
func (commandCollector) Describe(to chan<- *prometheus.Desc) {
	to <- commandTimes
	to <- commandErrors
	to <- errorReplies
}

// Collect implements prometheus.Collector.
func (c commandCollector) Collect(to chan<- prometheus.Metric) {
	other, byPrefix := c.commands.Stats.Errors.Counts()
	for _, prefix := range cmdstats.ServerPrefixes { // Zeros are exported, so that the first error shows as an increase.
		other -= byPrefix[prefix]
		to <- prometheus.MustNewConstMetric(errorReplies, prometheus.CounterValue, float64(byPrefix[prefix]), prefix)
	}
	to <- prometheus.MustNewConstMetric(errorReplies, prometheus.CounterValue, float64(other), "other")
	for _, f := range c.commands.Stats.Commands() {
		buckets := make(map[float64]uint64, len(commandBounds))
		for _, bound := range commandBounds {
			buckets[bound.Seconds()] = f.Within(bound)
		}
		to <- prometheus.MustNewConstHistogram(commandTimes, uint64(f.Calls), f.Took.Seconds(), buckets, f.Name)
		to <- prometheus.MustNewConstMetric(commandErrors, prometheus.CounterValue, float64(f.Failed), f.Name, "executed")
		to <- prometheus.MustNewConstMetric(commandErrors, prometheus.CounterValue, float64(f.Rejected), f.Name, "rejected")
	}
}
