package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/system"
)

// GrowthFactor is the ratio of the two sizes of the part Growth.
const GrowthFactor = 10

// growthRow holds the cost of a job's unit on one build of Kahuna at the usual size and at the large one.
type growthRow struct {
	cell         *Cell // at the large size
	usual, large float64
}

func (r growthRow) growth() float64 { return r.large / r.usual }

// writeGrowth writes a table for each pair of reports that differ only in their size.
func writeGrowth(b *strings.Builder, reports []*Report) {
	for _, usual := range reports {
		setup := usual.Setup
		setup.Keys *= GrowthFactor
		if i := slices.IndexFunc(reports, func(r *Report) bool { return r.Setup == setup }); i >= 0 {
			writeGrowthTable(b, usual, reports[i])
		}
	}
}

func writeGrowthTable(b *strings.Builder, usual, large *Report) {
	fmt.Fprintf(b, "### Growth: %s\n\nThese figures are microseconds of CPU time for each unit, worst growth first.\n\n", usual.Setup)
	size := thousands(int64(large.Keys))
	writeHeader(b, 2, "Job", "Unit", "At "+thousands(int64(usual.Keys)), "At "+size, "Growth", "Peer at "+size, "Peer's growth", "Ratio to the peer")
	for _, r := range growthRows(usual, large) {
		id := r.cell.ID
		name := "`" + id + "`"
		if r.cell.System == system.Baseline {
			name += " (baseline)"
		}
		peerCost, peerGrowth, ratio := "", "", ""
		for _, peer := range []string{system.Redis, system.Etcd} {
			before, after := usual.Median(peer, id, UnitCost), large.Median(peer, id, UnitCost)
			if before > 0 && after > 0 {
				peerCost = ProgramTitle(peer) + " " + number(after)
				peerGrowth, ratio = number(after/before), number(r.large/after)
			}
		}
		row(b, name, r.cell.Unit, number(r.usual), number(r.large), number(r.growth()), peerCost, peerGrowth, ratio)
	}
	b.WriteByte('\n')
	writeList(b, "Skipped:", skippedIn(usual, large))
}

// growthRows returns the jobs that have succeeded at both sizes, worst growth first.
func growthRows(usual, large *Report) (rows []growthRow) {
	for _, c := range large.Cells {
		r := growthRow{c, usual.Median(c.System, c.ID, UnitCost), large.Median(c.System, c.ID, UnitCost)}
		isKahuna := c.System == system.Kahuna || c.System == system.Baseline
		if isKahuna && r.usual > 0 && r.large > 0 {
			rows = append(rows, r)
		}
	}
	slices.SortStableFunc(rows, func(a, b growthRow) int { return cmp.Compare(b.growth(), a.growth()) })
	return rows
}

// skippedIn returns the systems and jobs that were skipped, each once and with the reason.
func skippedIn(reports ...*Report) (lines []string) {
	for _, r := range reports {
		for _, s := range r.Systems {
			if s.Skipped != "" {
				lines = append(lines, s.Name+": "+oneLine(s.Skipped))
			}
		}
		for _, c := range r.Cells {
			if c.Skipped != "" {
				lines = append(lines, "`"+c.ID+"`: "+oneLine(c.Skipped))
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
