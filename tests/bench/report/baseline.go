package report

import (
	"slices"
	"strings"

	"kahuna/tests/bench/system"
)

// writeBaseline compares each Kahuna cell with that of the baseline, if the run has one.
func (r *Run) writeBaseline(b *strings.Builder) {
	var rows strings.Builder
	for _, part := range sections {
		for _, one := range r.Part(part.part) {
			for _, c := range one.Cells {
				if system.Program(c.System) == system.Kahuna {
					writeRatios(&rows, one.Setup, "`"+c.ID+"`", c, one.Cell(system.Counterpart(c.System, system.Baseline), c.ID))
				}
			}
		}
	}
	if now, old := r.sustained(system.Kahuna), r.sustained(system.Baseline); now != nil && old != nil {
		writeRatios(&rows, now.Setup, "sustained", now.Sustained, old.Sustained)
		writeRatios(&rows, now.Setup, "collecting", now.Collecting, old.Collecting)
	}
	if rows.Len() == 0 {
		return
	}
	b.WriteString("### Kahuna divided by the baseline\n\n")
	row(b, "setup", "workload", "ops/s", "server CPU/op", "written B/op", "p50")
	row(b, append([]string{"---", "---"}, slices.Repeat([]string{"--:"}, 4)...)...)
	b.WriteString(rows.String() + "\n")
}

func writeRatios(b *strings.Builder, s Setup, title string, now, old *Cell) {
	if !now.OK() || !old.OK() {
		return
	}
	line := []string{s.String(), title}
	for _, m := range []Metric{OpsPerSecond, ServerCPU, WrittenBytes, P50Ms} {
		ratio := "-"
		if old.Median[m] > 0 {
			ratio = number(now.Median[m] / old.Median[m])
		}
		line = append(line, ratio)
	}
	row(b, line...)
}
