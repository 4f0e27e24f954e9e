// Package report holds what a run of the bench found: rounds of cells, their medians and a table of
// them. All of it goes into the JSON file.
package report

import (
	"fmt"
	"slices"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// Metric names a figure of a cell, with its unit.
type Metric string

// The metrics. One that could not be measured is absent.
const (
	OpsPerSecond Metric = "ops_per_s"
	P50Ms        Metric = "p50_ms"
	P99Ms        Metric = "p99_ms"
	P999Ms       Metric = "p999_ms"
	MaxMs        Metric = "max_ms"
	ServerCPU    Metric = "server_cpu_us_per_op"  // all processes of the system
	BusiestCPU   Metric = "busiest_cpu_us_per_op" // the process that has used the most, per operation of its cluster
	ClientCPU    Metric = "client_cpu_us_per_op"  // the bench itself
	WrittenBytes Metric = "written_bytes_per_op"  // at the device
	StoredBytes  Metric = "stored_bytes_per_op"   // the growth of Kahuna's stores
	Syncs        Metric = "fsyncs_per_op"
	Logged       Metric = "logged_per_op" // as system.Instance.Logged
	UnitCost     Metric = "us_per_unit"   // in the part Growth: the CPU time of one Cell.Unit
	Conflicts    Metric = "conflicts"     // transactions that the server has aborted
	Operations   Metric = "operations"
	Errors       Metric = "errors" // error replies and wrong ones
)

// Metrics are the figures of one round, or their medians.
type Metrics map[Metric]float64

// maxErrorPart is the part of all operations from which on errors fail a cell.
const maxErrorPart = 0.001

// Round is one run of one cell.
type Round struct {
	Metrics Metrics `json:"metrics"`
	Failure string  `json:"failure,omitempty"` // why the round does not count
	Note    string  `json:"note,omitempty"`    // the first wrong reply
	// Layout is that of a Kahuna cluster at the start of the round.
	Layout *system.Layout `json:"layout,omitempty"`
	// LayoutChange describes how the layout changed during the round. It is empty if it did not.
	LayoutChange string `json:"layout_change,omitempty"`
	// Series has the operations of each second of a sustained run.
	Series []uint64 `json:"series,omitempty"`
}

// Validate sets Failure when the round did no work or had too many errors, unless it has failed
// already.
func (r *Round) Validate() {
	done, wrong := r.Metrics[Operations], r.Metrics[Errors]
	switch {
	case r.Failure != "":
	case wrong > maxErrorPart*(done+wrong):
		r.Failure = "too many errors, the first: " + r.Note
	case done+r.Metrics[Conflicts] == 0:
		r.Failure = "no operation was done"
	}
}

// Cell is one workload on one system.
type Cell struct {
	System   string            `json:"system"`
	ID       string            `json:"workload"`
	Title    string            `json:"title"`
	Clients  int               `json:"clients"`
	Pipeline int               `json:"pipeline"`
	Rounds   []Round           `json:"rounds"`
	Median   Metrics           `json:"median"`            // each metric by itself
	Failure  string            `json:"failure,omitempty"` // of the first round that failed
	Workload workload.Workload `json:"-"`
	// Unit is what a job of the part Growth counts, such as "key".
	Unit string `json:"unit,omitempty"`
	// Skipped is the reason why such a job was not run.
	Skipped string `json:"skipped,omitempty"`
}

// NewCell is a cell without rounds.
func NewCell(system string, w workload.Workload) *Cell {
	return &Cell{System: system, ID: w.ID, Title: w.Title(), Clients: w.Clients, Pipeline: w.Pipeline, Workload: w}
}

// Add validates a round and adds it.
func (c *Cell) Add(r Round) Round {
	r.Validate()
	c.Rounds = append(c.Rounds, r)
	if c.Failure == "" {
		c.Failure = r.Failure
	}
	c.Median = medians(c.Rounds)
	return r
}

// OK reports whether the cell has rounds and none of them failed.
func (c *Cell) OK() bool { return c != nil && len(c.Rounds) > 0 && c.Failure == "" }

func medians(rounds []Round) Metrics {
	values := map[Metric][]float64{}
	for _, r := range rounds {
		for m, v := range r.Metrics {
			values[m] = append(values[m], v)
		}
	}
	out := Metrics{}
	for m, v := range values {
		out[m] = median(v)
	}
	return out
}

// median is the middle value, or the mean of the two in the middle.
func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	n := len(v)
	return (v[(n-1)/2] + v[n/2]) / 2
}

// System holds the results of one system that are not tied to a workload.
type System struct {
	Name           string  `json:"name"`
	Version        string  `json:"version,omitempty"`
	Skipped        string  `json:"skipped,omitempty"` // reason why it was not run
	Failure        string  `json:"failure,omitempty"` // reason why it did not finish
	ReadyMs        float64 `json:"ready_ms,omitempty"`
	IdleRSSMiB     float64 `json:"idle_rss_mib,omitempty"`
	IdleCPUPercent float64 `json:"idle_cpu_percent"` // of one core
	IdleKnown      bool    `json:"idle_known"`       // the two idle figures were measured
	EndRSSMiB      float64 `json:"end_rss_mib,omitempty"`
	// Warmup is nil if the system had none, or shares the servers of a system that had.
	Warmup *Warmup `json:"warmup,omitempty"`
}

// Warmup describes the load that a system had before its rounds.
type Warmup struct {
	Seconds float64 `json:"seconds"`
	// Speeds has the speed of each lap through the workloads. Only their ratios have a meaning.
	Speeds []float64 `json:"speeds"`
	// Level is false if the time limit ended the warm-up.
	Level bool `json:"level"`
}

// String describes the rate, for example "level after 120 s of load".
func (w *Warmup) String() string {
	if w.Level {
		return fmt.Sprintf("level after %.0f s of load", w.Seconds)
	}
	return fmt.Sprintf("not yet level after %.0f s of load", w.Seconds)
}

// Machine describes the machine of a run.
type Machine struct {
	OS     string `json:"os"`
	Kernel string `json:"kernel"`
	CPU    string `json:"cpu"`
	CPUs   int    `json:"cpus"`
	Go     string `json:"go"`
	Began  string `json:"began"` // RFC 3339
}

// Report holds the results of the systems that share a setup.
type Report struct {
	Part string `json:"part"`
	Setup
	Rounds   int     `json:"rounds"`
	SecondsS float64 `json:"seconds_per_cell"`
	// GrownS is how long a cluster with default settings took under load until its last change of layout.
	GrownS  float64   `json:"grown_s,omitempty"`
	Systems []*System `json:"systems"`
	Cells   []*Cell   `json:"cells"`
	// The passes of a sustained run, before and during collection. Each has one round, with a series.
	Sustained  *Cell `json:"sustained,omitempty"`
	Collecting *Cell `json:"collecting,omitempty"`
}

// Cell finds a cell; nil when it was not run.
func (r *Report) Cell(system, id string) *Cell {
	i := slices.IndexFunc(r.Cells, func(c *Cell) bool { return c.System == system && c.ID == id })
	if i < 0 {
		return nil
	}
	return r.Cells[i]
}

// System finds a system; nil when it was not asked for.
func (r *Report) System(name string) *System {
	i := slices.IndexFunc(r.Systems, func(s *System) bool { return s.Name == name })
	if i < 0 {
		return nil
	}
	return r.Systems[i]
}

// Median returns a cell's median, or 0 if the cell failed or was not run.
func (r *Report) Median(system, id string, what Metric) float64 {
	c := r.Cell(system, id)
	if !c.OK() {
		return 0
	}
	return c.Median[what]
}

func (r *Report) ops(system, id string) float64 { return r.Median(system, id, OpsPerSecond) }

// allCells returns the cells and the passes of a sustained run.
func (r *Report) allCells() []*Cell {
	all := append(slices.Clone(r.Cells), r.Sustained, r.Collecting)
	return slices.DeleteFunc(all, func(c *Cell) bool { return c == nil })
}
