package main

import (
	"context"
	"errors"
	"os"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
)

// meter holds the counters at both ends of the measured time.
type meter struct {
	begin, end counters
	clusters   int // as report.Setup.Clusters
}

// counters is the resource usage of the servers and of this program. Unknown values are nil or not
// ok.
type counters struct {
	server, client *system.Usage
	nodes          []system.Usage // of each server process
	written        int64
	writtenOK      bool
	stored         float64
	storedOK       bool
	syncs          float64
	syncsOK        bool
	logged         float64
	loggedOK       bool
}

// readUsage is called right at each end of the measured time.
func (c *counters) readUsage(inst *system.Instance) {
	if u, err := inst.Usage(); err == nil {
		c.server = &u
	}
	for _, pid := range inst.PIDs() {
		if u, err := system.ReadUsage(pid); err == nil {
			c.nodes = append(c.nodes, u)
		}
	}
	c.written, c.writtenOK = inst.Written()
	if u, err := system.ReadUsage(os.Getpid()); err == nil {
		c.client = &u
	}
}

// readSyncs scrapes the server's metrics. That costs CPU time, so it happens outside the readUsage
// interval.
func (c *counters) readSyncs(ctx context.Context, inst *system.Instance) {
	c.syncs, c.syncsOK = inst.Syncs(ctx)
}

// readLogged is called before the workers start and after they have ended.
func (c *counters) readLogged(ctx context.Context, inst *system.Instance) {
	c.logged, c.loggedOK = inst.Logged(ctx)
	c.stored, c.storedOK = inst.Stored(ctx)
}

// roundOf computes the metrics of a round.
func roundOf(r load.Result, m meter) report.Round {
	out := report.Round{Note: r.FirstWrong, Series: r.Series, Metrics: report.Metrics{
		report.Operations: float64(r.Right), report.Errors: float64(r.Wrong), report.Conflicts: float64(r.Conflicts),
		report.OpsPerSecond: float64(r.Right) / max(r.Elapsed, time.Nanosecond).Seconds(),
	}}
	if r.Broken != nil {
		out.Failure = r.Broken.Error()
	}
	if r.Right == 0 {
		return out
	}
	ops := float64(r.Right)
	out.Metrics[report.P50Ms] = milliseconds(r.Latency.Quantile(0.5))
	out.Metrics[report.P99Ms] = milliseconds(r.Latency.Quantile(0.99))
	out.Metrics[report.P999Ms] = milliseconds(r.Latency.Quantile(0.999))
	out.Metrics[report.MaxMs] = milliseconds(r.Latency.Max())
	m.add(out.Metrics, ops)
	if m.begin.loggedOK && m.end.loggedOK {
		out.Metrics[report.Logged] = (m.end.logged - m.begin.logged) / float64(r.All)
	}
	if m.begin.storedOK && m.end.storedOK {
		out.Metrics[report.StoredBytes] = (m.end.stored - m.begin.stored) / float64(r.All)
	}
	return out
}

// add adds the known per-operation metrics.
func (m meter) add(out report.Metrics, ops float64) {
	if m.begin.server != nil && m.end.server != nil {
		out[report.ServerCPU] = microseconds(m.end.server.CPU-m.begin.server.CPU) / ops
	}
	if m.begin.writtenOK && m.end.writtenOK {
		out[report.WrittenBytes] = float64(m.end.written-m.begin.written) / ops
	}
	for i := 0; i < len(m.end.nodes) && len(m.end.nodes) == len(m.begin.nodes); i++ {
		out[report.BusiestCPU] = max(out[report.BusiestCPU], microseconds(m.end.nodes[i].CPU-m.begin.nodes[i].CPU)/ops*float64(max(1, m.clusters)))
	}
	if m.begin.client != nil && m.end.client != nil {
		out[report.ClientCPU] = microseconds(m.end.client.CPU-m.begin.client.CPU) / ops
	}
	if m.begin.syncsOK && m.end.syncsOK {
		out[report.Syncs] = (m.end.syncs - m.begin.syncs) / ops
	}
}

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// nodeRates is what the nodes have used during an interval.
type nodeRates struct {
	cpu []float64 // each node's share of one core
	// written is the mean of the nodes' bytes per second, or nil if that is unknown.
	written *float64
}

// measureNodes returns what the nodes use during d.
func measureNodes(ctx context.Context, inst *system.Instance, d time.Duration) (rates nodeRates, err error) {
	var m meter
	m.begin.readUsage(inst)
	began := time.Now()
	if err := pause(ctx, d); err != nil {
		return rates, err
	}
	m.end.readUsage(inst)
	seconds := time.Since(began).Seconds()
	if min(len(m.begin.nodes), len(m.end.nodes)) < len(inst.Addrs) {
		return rates, errors.Join(errors.New("reading the usage of a node from /proc failed"), inst.Exited())
	}
	for n, end := range m.end.nodes {
		begin := m.begin.nodes[n]
		rates.cpu = append(rates.cpu, (end.CPU-begin.CPU).Seconds()/seconds)
	}
	if m.begin.writtenOK && m.end.writtenOK {
		rates.written = new(float64(m.end.written-m.begin.written) / seconds / float64(len(inst.Addrs)))
	}
	return rates, nil
}
