package report

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

// ScaleLabel names the cluster and the clients of a row of the part Scale.
func (r Row) ScaleLabel() string {
	clients := "plain"
	if system.Routed(r.Cells[0].System) {
		clients = "routed"
	}
	if r.Setup.Splits {
		return fmt.Sprintf("%d nodes, default settings, %s", r.Setup.Nodes, clients)
	}
	return fmt.Sprintf("%s, %s, %s", count(r.Setup.Nodes, "node"), count(r.Setup.Partitions, "partition"), clients)
}

// capacity returns the capacity of a cell's cluster, relative to that of the best control with the same clients and
// workload. A capacity is the inverse of the busiest node's CPU time per operation. It returns 0 if a cell is missing.
func capacity(c *Cell, reports []*Report) float64 {
	if !c.OK() {
		return 0
	}
	var controls []float64
	for _, r := range reports {
		if r.Clusters > 0 {
			controls = append(controls, r.Median(c.System, c.ID, BusiestCPU))
		}
	}
	if c.Median[BusiestCPU] == 0 || len(controls) == 0 {
		return 0
	}
	return slices.Min(controls) / c.Median[BusiestCPU]
}

// ScaleWorkloads are the workloads of the part Scale, and the columns of its table.
var ScaleWorkloads = []string{workload.IDSet, workload.IDGet, workload.IDLock, workload.IDLeasedLock, workload.IDFencedLock}

// writeScale writes the capacities of each large cluster.
func writeScale(b *strings.Builder, reports []*Report) {
	header := []string{"Cluster and clients", "Partitions"}
	for _, id := range ScaleWorkloads {
		header = append(header, "`"+id+"`")
	}
	writeHeader(b, 1, append(header, "Mean")...)
	for _, r := range reports {
		if r.Clusters == 0 {
			writeCapacities(b, r, system.KahunaRouted, reports)
			writeCapacities(b, r, system.Kahuna, reports)
		}
	}
	b.WriteByte('\n')
	for _, r := range reports {
		if r.Splits {
			fmt.Fprintf(b, "With default settings, the layout last changed after %.0f s of load.\n\n", r.GrownS)
		}
	}
}

// writeCapacities writes the row of one kind of clients. It has a mean only if it has all workloads.
func writeCapacities(b *strings.Builder, r *Report, name string, reports []*Report) {
	cells := slices.DeleteFunc(slices.Clone(r.Cells), func(c *Cell) bool { return c.System != name })
	if len(cells) == 0 {
		return
	}
	all := Row{Setup: r.Setup, Cells: cells}
	line := []string{all.ScaleLabel(), all.partitions()}
	sum, complete := 0.0, true
	for _, id := range ScaleWorkloads {
		one := capacity(r.Cell(name, id), reports)
		line = append(line, positive(one))
		sum += one
		complete = complete && one > 0
	}
	mean := "-"
	if complete {
		mean = number(sum / float64(len(ScaleWorkloads)))
	}
	row(b, append(line, mean)...)
}
