package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/system"
)

// sections lists the parts that have rounds, with the headings of their tables.
var sections = []struct {
	part, title string
	write       func(*strings.Builder, []*Report)
}{
	{Recipes, "Recipes", writeRecipes},
	{Calls, "Calls of the Go clients", writeCalls},
	{Java, "Locks in Java", writeCalls},
	{Compare, "One and three nodes", writeRows},
	{Stores, "Larger values and stores", writeStores},
	{Pessimistic, "Pessimistic transactions", writePessimistic},
	{Partitions, "What partitions cost", writePartitions},
	{Scale, "Scale-out", writeScale},
	{Delay, "Delay between nodes", writeRows},
}

// programs are the columns of a summary table, in order. A baseline appears only in the details.
var programs = []string{system.Kahuna, system.Redis, system.Etcd}

// ProgramTitle returns the name of a system's program for tables and plots.
func ProgramTitle(name string) string {
	return map[string]string{system.Kahuna: "Kahuna", system.Redis: "Redis", system.Etcd: "etcd", system.ZooKeeper: "ZooKeeper"}[system.Program(name)]
}

// Row holds the cells of one workload whose systems have their clients set up the same way.
type Row struct {
	Setup Setup
	Cells []*Cell
}

// Rows groups the cells of reports into rows.
func Rows(reports ...*Report) (rows []Row) {
	for _, r := range reports {
		index := map[[2]string]int{}
		for _, c := range r.Cells {
			if system.Program(c.System) == system.Baseline {
				continue
			}
			key := [2]string{c.ID, system.Counterpart(c.System, "")}
			if _, ok := index[key]; !ok {
				index[key], rows = len(rows), append(rows, Row{Setup: r.Setup})
			}
			rows[index[key]].Cells = append(rows[index[key]].Cells, c)
		}
	}
	return rows
}

// Cell returns the row's cell of a program, or nil.
func (r Row) Cell(program string) *Cell {
	if i := slices.IndexFunc(r.Cells, func(c *Cell) bool { return system.Program(c.System) == program }); i >= 0 {
		return r.Cells[i]
	}
	return nil
}

// Programs returns the programs that have a cell in any of the rows.
func Programs(rows []Row) []string {
	return slices.DeleteFunc(slices.Clone(programs), func(program string) bool {
		return !slices.ContainsFunc(rows, func(r Row) bool { return r.Cell(program) != nil })
	})
}

// clients describes the clients of the row.
func (r Row) clients() string {
	c := r.Cells[0]
	text := fmt.Sprint(c.Clients)
	switch {
	case c.System == system.EtcdShared:
		return text + ", shared connections"
	case system.AtLeader(c.System):
		return text + " at the leader"
	case r.Setup.Nodes > 1 && c.Clients > 1:
		return text + " spread"
	}
	return text
}

// partitions returns the number of partitions that Kahuna had during the row's rounds.
func (r Row) partitions() string {
	var counts []int
	for _, c := range r.Cells {
		for _, round := range c.Rounds {
			if round.Layout != nil {
				counts = append(counts, len(round.Layout.Partitions))
			}
		}
	}
	if len(counts) == 0 {
		return ""
	}
	if least, most := slices.Min(counts), slices.Max(counts); least != most {
		return fmt.Sprint(least, " to ", most)
	}
	return fmt.Sprint(counts[0])
}

// writeSummary writes the tables for the documentation.
func (r *Run) writeSummary(b *strings.Builder) {
	b.WriteString("Each system's column has operations per second and, in brackets, the CPU time of all its servers per\n" +
		"operation in microseconds. The disk bytes and latencies are Kahuna's.\n\n")
	for _, s := range sections {
		if reports := r.Part(s.part); len(Rows(reports...)) > 0 {
			fmt.Fprintf(b, "### %s\n\nMedian of %s of %g s.\n\n", s.title, count(reports[0].Rounds, "round"), reports[0].SecondsS)
			s.write(b, reports)
		}
	}
	if reports := r.Part(Cloud); len(reports) > 0 {
		writeCloud(b, reports)
	}
	for _, one := range r.Part(Fleet) {
		writeFleet(b, one)
	}
	writeGrowth(b, r.Part(Growth))
	if one := r.Sustained(); one != nil && one.Sustained.OK() {
		writeSustained(b, one)
	}
}

// writeRows writes a table for each report, with a row for each workload.
func writeRows(b *strings.Builder, reports []*Report) {
	for _, one := range reports {
		rows := Rows(one)
		columns := Programs(rows)
		header := []string{"Workload", "Clients"}
		for _, program := range columns {
			header = append(header, ProgramTitle(program))
		}
		fmt.Fprintf(b, "%s:\n\n", one.Setup)
		writeHeader(b, 2, append(header, "Disk bytes", "Median ms", "p99 ms")...)
		for _, r := range rows {
			row(b, r.figures(columns)...)
		}
		b.WriteByte('\n')
		writeIdle(b, one.System(system.Kahuna))
	}
}

func (r Row) figures(programs []string) []string {
	line := []string{"`" + r.Cells[0].ID + "`", r.clients()}
	for _, program := range programs {
		line = append(line, r.Cell(program).rateAndCPU())
	}
	if c := r.Cell(system.Kahuna); c.OK() {
		return append(line, c.diskBytes(), c.show(P50Ms), c.show(P99Ms))
	}
	return append(line, "", "", "")
}

// writeStores compares Kahuna with etcd on each store.
func writeStores(b *strings.Builder, reports []*Report) {
	writeHeader(b, 2, "Store", "Workload", "Kahuna", "etcd", "Ratio", "Kahuna's latency", "etcd's latency")
	for _, r := range Rows(reports...) {
		own, peer := r.Cell(system.Kahuna), r.Cell(system.Etcd)
		row(b, r.Setup.String(), "`"+r.Cells[0].ID+"`", own.rateAndCPU(), peer.rateAndCPU(), rateRatio(own, peer), own.delays(), peer.delays())
	}
	b.WriteByte('\n')
}

// writePessimistic has a column for each build, with its commits per second and its share of conflicts.
func writePessimistic(b *strings.Builder, reports []*Report) {
	r := reports[0]
	header := []string{"Workload"}
	for _, s := range r.Systems {
		header = append(header, cmp.Or(ProgramTitle(s.Name), s.Name))
	}
	writeHeader(b, 1, header...)
	for _, one := range Rows(r) {
		line := []string{one.Cells[0].Title}
		for _, s := range r.Systems {
			line = append(line, r.Cell(s.Name, one.Cells[0].ID).rateAndConflicts())
		}
		row(b, line...)
	}
	b.WriteByte('\n')
}

// writePartitions compares a cluster that has one partition with one that has more.
func writePartitions(b *strings.Builder, reports []*Report) {
	one, more := reports[0], reports[1]
	writeHeader(b, 1, "Workload", count(one.Partitions, "partition"), count(more.Partitions, "partition"), "Ratio")
	for _, r := range Rows(one) {
		c := r.Cells[0]
		other := more.Cell(c.System, c.ID)
		row(b, "`"+c.ID+"`", c.rateAndCPU(), other.rateAndCPU(), rateRatio(other, c))
	}
	b.WriteByte('\n')
}

func rateRatio(c, divisor *Cell) string {
	if !c.OK() || !divisor.OK() {
		return "-"
	}
	return fmt.Sprintf("%.2f", c.Median[OpsPerSecond]/divisor.Median[OpsPerSecond])
}

// rateAndConflicts returns the median rate, and the share of conflicts among the attempts of all rounds.
func (c *Cell) rateAndConflicts() string {
	if !c.OK() {
		return c.rateAndCPU()
	}
	var commits, conflicts float64
	for _, r := range c.Rounds {
		commits += r.Metrics[Operations]
		conflicts += r.Metrics[Conflicts]
	}
	return fmt.Sprintf("%s; %.0f%%", c.show(OpsPerSecond), 100*conflicts/(commits+conflicts))
}

func (c *Cell) rateAndCPU() string {
	switch {
	case c == nil:
		return ""
	case !c.OK():
		return "FAILED"
	}
	return fmt.Sprintf("%s (%s)", c.show(OpsPerSecond), c.show(ServerCPU))
}

// diskBytes returns the bytes that an operation has written, as a whole number.
func (c *Cell) diskBytes() string {
	v, ok := c.Median[WrittenBytes]
	if !ok {
		return "-"
	}
	return thousands(int64(v + 0.5))
}

func writeIdle(b *strings.Builder, s *System) {
	if s != nil && s.IdleKnown {
		fmt.Fprintf(b, "An idle node uses %.0f MiB of memory and %.1f%% of a core.\n\n", s.IdleRSSMiB, s.IdleCPUPercent)
	}
}

func writeSustained(b *strings.Builder, r *Report) {
	c := r.Sustained
	line := Row{Setup: r.Setup, Cells: []*Cell{c}}
	fmt.Fprintf(b, "### Sustained writes\n\n`%s` for %d s: %s; clients: %s.\n\n", c.ID, len(c.Rounds[0].Series), r.Setup, line.clients())
	writeHeader(b, 1, "Old versions", "Kahuna", "Disk bytes", "Slowest second", "Median ms", "p99 ms", "Max ms")
	writePass(b, "accumulate", r.Sustained)
	writePass(b, "are collected", r.Collecting)
	b.WriteByte('\n')
}

func writePass(b *strings.Builder, title string, c *Cell) {
	if c.OK() {
		slowest := thousands(int64(Summarize(c.Rounds[0].Series).Slowest))
		row(b, title, c.rateAndCPU(), c.diskBytes(), slowest, c.show(P50Ms), c.show(P99Ms), c.show(MaxMs))
	}
}
