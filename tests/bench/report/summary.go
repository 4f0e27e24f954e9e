package report

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/tests/bench/system"
)

// partTitles are the headings of the parts that have a table of cells, in order.
var partTitles = [][2]string{{Compare, "One and three nodes"}, {Scale, "Scale-out"}, {Keys, "Many keys"}, {Delay, "Delay between nodes"}}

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
	if reports := r.Part(Recipes); len(reports) > 0 {
		writeRecipes(b, reports)
	}
	for _, part := range partTitles {
		reports := r.Part(part[0])
		if rows := Rows(reports...); len(rows) > 0 {
			fmt.Fprintf(b, "### %s\n\nMedian of %s of %g s.\n\n", part[1], count(reports[0].Rounds, "round"), reports[0].SecondsS)
			if part[0] == Scale {
				writeScale(b, reports)
				continue
			}
			writeRows(b, part[0], rows)
			writeIdle(b, reports[0].System(system.Kahuna))
		}
	}
	if reports := r.Part(Partitions); len(reports) == 2 {
		writePartitions(b, reports[0], reports[1])
	}
	if one := r.Sustained(); one != nil && one.Sustained.OK() {
		writeSustained(b, one)
	}
}

// varied returns the title and the value of the setting that a part varies.
func varied(part string, s Setup) (title, value string) {
	switch part {
	case Keys:
		return "Keys", thousands(int64(s.Keys))
	case Delay:
		return "Round trip", s.roundTrip()
	}
	return "Nodes", fmt.Sprint(s.Nodes)
}

func writeRows(b *strings.Builder, part string, rows []Row) {
	columns := Programs(rows)
	title, _ := varied(part, Setup{})
	header := []string{title, "Partitions", "Workload", "Clients"}
	for _, program := range columns {
		header = append(header, ProgramTitle(program))
	}
	header = append(header, "Disk bytes", "Median ms", "p99 ms")
	row(b, header...)
	row(b, append([]string{"--:", "--:", "---", "---"}, slices.Repeat([]string{"--:"}, len(header)-4)...)...)
	for _, r := range rows {
		_, value := varied(part, r.Setup)
		line := []string{value, r.partitions(), "`" + r.Cells[0].ID + "`", r.clients()}
		for _, program := range columns {
			line = append(line, r.Cell(program).rateAndCPU())
		}
		disk, p50, p99 := "", "", ""
		if c := r.Cell(system.Kahuna); c.OK() {
			disk, p50, p99 = c.diskBytes(), c.show(P50Ms), c.show(P99Ms)
		}
		row(b, append(line, disk, p50, p99)...)
	}
	b.WriteByte('\n')
}

// writePartitions compares a cluster that has one partition with one that has more.
func writePartitions(b *strings.Builder, one, more *Report) {
	fmt.Fprintf(b, "### What partitions cost\n\nMedian of %s of %g s.\n\n", count(one.Rounds, "round"), one.SecondsS)
	row(b, "Workload", count(one.Partitions, "partition"), count(more.Partitions, "partition"), "Ratio")
	row(b, "---", "--:", "--:", "--:")
	for _, r := range Rows(one) {
		c := r.Cells[0]
		other, ratio := more.Cell(c.System, c.ID), "-"
		if c.OK() && other.OK() {
			ratio = fmt.Sprintf("%.2f", other.Median[OpsPerSecond]/c.Median[OpsPerSecond])
		}
		row(b, "`"+c.ID+"`", c.rateAndCPU(), other.rateAndCPU(), ratio)
	}
	b.WriteByte('\n')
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
	row(b, "Old versions", "Kahuna", "Disk bytes", "Slowest second", "Median ms", "p99 ms", "Max ms")
	row(b, append([]string{"---"}, slices.Repeat([]string{"--:"}, 6)...)...)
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
