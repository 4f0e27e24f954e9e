package report

import (
	"cmp"
	"fmt"
	"strings"

	"kahuna/tests/bench/disk"
	"kahuna/tests/bench/load"
)

// writeCloud writes the table of the part Cloud. All reports have the same systems.
func writeCloud(b *strings.Builder, reports []*Report) {
	fmt.Fprintf(b, "### Cloud disks and zones\n\nMilliseconds from the planned arrival of a write until its reply, as the median, the 99th percentile and the maximum.\n"+
		"The kilobytes that a node's device gets for one write follow in square brackets.\n"+
		"Each volume takes %d MB and %s a second. A failed write counts as %g s.\n\n",
		disk.BytesPerSecond/1_000_000, count(disk.WritesPerSecond, "write"), load.FailedLatency.Seconds())
	systems := reports[0].Systems
	header := []string{"Cluster", "Writes a second", "Measured"}
	for _, s := range systems {
		header = append(header, cmp.Or(ProgramTitle(s.Name), "Baseline"))
	}
	writeHeader(b, 3, header...)
	for _, r := range reports {
		line := []string{count(r.Nodes, "node") + r.Setup.volumes() + r.Setup.history() + r.Setup.delays(), strings.TrimSuffix(number(r.Rate), ".0") + " of " + count(r.ValueBytes, "byte"),
			fmt.Sprintf("%s of %g s", count(r.Rounds, "round"), r.SecondsS)}
		for _, s := range systems {
			line = append(line, r.cloudCell(s.Name))
		}
		row(b, line...)
	}
	b.WriteByte('\n')
}

// cloudCell returns the latencies of a system, or says why it has none.
func (r *Report) cloudCell(name string) string {
	for _, c := range r.Cells {
		if c.System == name && len(c.Rounds) > 0 {
			return c.latenciesAndFailures() + c.kilobytesPerNode(r.Nodes)
		}
	}
	if s := r.System(name); s != nil && s.Failure != "" {
		return "FAILED"
	}
	return "not run"
}

func (c *Cell) kilobytesPerNode(nodes int) string {
	bytes, known := c.Median[WrittenBytes]
	if !known {
		return ""
	}
	return " [" + positive(bytes/1000/float64(nodes)) + "]"
}

// latenciesAndFailures takes the maximum and the failures from all rounds, because a median would hide a bad round.
func (c *Cell) latenciesAndFailures() string {
	var longest, failed float64
	for _, round := range c.Rounds {
		longest = max(longest, round.Metrics[MaxMs])
		failed += round.Metrics[Errors]
	}
	text := c.show(P50Ms) + ", " + c.show(P99Ms) + ", " + positive(longest)
	if failed > 0 {
		text += " (" + thousands(int64(failed)) + " failed)"
	}
	if !c.OK() {
		text += " FAILED"
	}
	return text
}
