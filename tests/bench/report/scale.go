package report

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/system"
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
	var controls []float64
	for _, r := range reports {
		if r.Clusters > 0 {
			controls = append(controls, r.Median(c.System, c.ID, BusiestCPU))
		}
	}
	if !c.OK() || c.Median[BusiestCPU] == 0 || len(controls) == 0 {
		return 0
	}
	return slices.Min(controls) / c.Median[BusiestCPU]
}

// writeScale writes the mean capacity of each large cluster, and then the figures of all cells.
func writeScale(b *strings.Builder, reports []*Report) {
	row(b, "Cluster and clients", "Partitions", "Capacity")
	row(b, "---", "--:", "--:")
	for _, r := range reports {
		if r.Clusters == 0 {
			writeMeanCapacities(b, r, reports)
		}
	}
	b.WriteByte('\n')
	for _, r := range reports {
		if r.Splits {
			fmt.Fprintf(b, "With default settings, the layout last changed after %.0f s of load.\n\n", r.GrownS)
		}
	}
	row(b, "Cluster and clients", "Workload", "All nodes", "Busiest node", "Capacity", "Commands per entry", "Syncs", "Calls")
	row(b, append([]string{"---", "---"}, slices.Repeat([]string{"--:"}, 6)...)...)
	for _, r := range Rows(reports...) {
		c := r.Cells[0]
		if !c.OK() {
			row(b, r.ScaleLabel(), "`"+c.ID+"`", "FAILED", "", "", "", "", "")
			continue
		}
		row(b, r.ScaleLabel(), "`"+c.ID+"`", c.show(ServerCPU), c.show(BusiestCPU), positive(capacity(c, reports)),
			c.show(EntryOps), c.show(AllSyncs), c.show(PeerCalls))
	}
	b.WriteByte('\n')
}

// writeMeanCapacities writes a row for each kind of clients, with the mean over the workloads.
func writeMeanCapacities(b *strings.Builder, r *Report, reports []*Report) {
	for _, name := range []string{system.KahunaRouted, system.Kahuna} {
		cells := slices.DeleteFunc(slices.Clone(r.Cells), func(c *Cell) bool { return c.System != name })
		if len(cells) == 0 {
			continue
		}
		mean := 0.0
		for _, c := range cells {
			one := capacity(c, reports)
			if one == 0 {
				mean = 0
				break
			}
			mean += one / float64(len(cells))
		}
		all := Row{Setup: r.Setup, Cells: cells}
		row(b, all.ScaleLabel(), all.partitions(), positive(mean))
	}
}
