package report

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/recipe"
	"kahuna/tests/bench/system"
)

// peers are the systems with which the recipes compare Kahuna.
var peers = []string{system.ZooKeeper, system.Etcd}

// writeRecipes writes the rates of the recipes and the delays of the watchers. The first report has
// the peers.
func writeRecipes(b *strings.Builder, reports []*Report) {
	writeRecipeTable(b, reports, false)
	b.WriteString("Milliseconds from the start of a write until a watcher has it, as the median and the 99th percentile:\n\n")
	writeRecipeTable(b, reports, true)
	if s := reports[0].System(system.ZooKeeper); s != nil && s.Warmup != nil {
		fmt.Fprintf(b, "ZooKeeper's rate was %s.\n\n", s.Warmup)
	}
}

func writeRecipeTable(b *strings.Builder, reports []*Report, watch bool) {
	header := []string{"Recipe"}
	for _, r := range reports {
		header = append(header, count(r.Partitions, "partition"))
	}
	for _, peer := range peers {
		header = append(header, ProgramTitle(peer))
	}
	writeHeader(b, 1, append(header, "Ratios")...)
	show, metric := (*Cell).rateAndCPU, OpsPerSecond
	if watch {
		show, metric = (*Cell).delays, P50Ms
	}
	for _, one := range recipe.All {
		if one.Watch != watch || reports[0].Cell(system.Kahuna, one.ID) == nil {
			continue
		}
		line, best := []string{one.Title}, reports[0].bestPeer(one.ID, metric)
		var ratios []string
		for _, r := range reports {
			line = append(line, show(r.Cell(system.Kahuna, one.ID)))
			if own := r.Median(system.Kahuna, one.ID, metric); own > 0 && best > 0 {
				ratios = append(ratios, fmt.Sprintf("%.1f", own/best))
			}
		}
		for _, peer := range peers {
			line = append(line, show(reports[0].Cell(peer, one.ID)))
		}
		row(b, append(line, strings.Join(ratios, "; "))...)
	}
	b.WriteByte('\n')
}

// writeCalls writes a table for each distance between the nodes.
func writeCalls(b *strings.Builder, reports []*Report) {
	systems := append([]string{system.Kahuna, system.Baseline}, peers...)
	for _, r := range reports {
		present := slices.DeleteFunc(slices.Clone(systems), func(name string) bool { return r.System(name) == nil })
		header := []string{"Call"}
		for _, name := range present {
			header = append(header, ProgramTitle(name))
		}
		fmt.Fprintf(b, "%s:\n\n", r.Setup)
		writeHeader(b, 1, header...)
		for _, one := range slices.Concat(recipe.All, recipe.Calls) {
			if !slices.ContainsFunc(present, func(name string) bool { return r.Cell(name, one.ID) != nil }) {
				continue
			}
			line := []string{one.Title}
			for _, name := range present {
				line = append(line, r.Cell(name, one.ID).rateAndCPU())
			}
			row(b, line...)
		}
		b.WriteByte('\n')
	}
}

// bestPeer returns the highest rate or the lowest latency of the peers, or 0 if none has run.
func (r *Report) bestPeer(id string, metric Metric) (best float64) {
	for _, peer := range peers {
		if v := r.Median(peer, id, metric); v > 0 && (best == 0 || (v > best) == (metric == OpsPerSecond)) {
			best = v
		}
	}
	return best
}

func (c *Cell) delays() string {
	if !c.OK() {
		return c.rateAndCPU()
	}
	return c.show(P50Ms) + ", " + c.show(P99Ms)
}
