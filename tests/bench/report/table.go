package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"kahuna/tests/bench/system"
)

// Write writes the run as Markdown: first the tables for the documentation, then all figures.
func (r *Run) Write(w io.Writer) error {
	var b strings.Builder
	m := r.Machine
	fmt.Fprintf(&b, "## Results\n\n%s, %d CPUs (%s), kernel %s, %s, %s\n\n", m.OS, m.CPUs, m.CPU, m.Kernel, m.Go, m.Began)
	r.writeSummary(&b)
	b.WriteString("## Details\n\n")
	r.writeBaseline(&b)
	r.writeFloor(&b)
	for _, one := range r.Reports {
		if one.Part == Growth {
			continue // Its summary has all figures.
		}
		fmt.Fprintf(&b, "### %s: %s\n\n", one.Part, one.Setup)
		one.writeSystems(&b)
		if one.Part != Fleet {
			one.writeCells(&b)
		}
	}
	writeList(&b, "Warnings:", r.Warnings())
	writeList(&b, "FAILED:", r.Failures())
	_, err := io.WriteString(w, b.String())
	return err
}

func writeList(b *strings.Builder, title string, items []string) {
	if len(items) > 0 {
		b.WriteString(title + "\n\n- " + strings.Join(items, "\n- ") + "\n\n")
	}
}

func (r *Run) writeFloor(b *strings.Builder) {
	f := r.Floor
	row(b, "machine limit", "per second", "p50 us", "p99 us")
	row(b, "---", "--:", "--:", "--:")
	row(b, "fdatasync of a 4 KiB overwrite", number(f.Sync.PerSecond), number(f.Sync.P50Us), number(f.Sync.P99Us))
	row(b, "loopback TCP round trip", number(f.Loopback.PerSecond), number(f.Loopback.P50Us), number(f.Loopback.P99Us))
	row(b, "SET on a no-op server, 50 clients", number(f.Answers.PerSecond), number(f.Answers.P50Us), number(f.Answers.P99Us))
	b.WriteByte('\n')
}

func (r *Report) writeSystems(b *strings.Builder) {
	row(b, "system", "version", "ready ms", "idle RSS MiB", "idle CPU %", "RSS MiB at the end", "layout")
	row(b, "---", "---", "--:", "--:", "--:", "--:", "---")
	for _, s := range r.Systems {
		if s.Skipped != "" {
			row(b, s.Name, "skipped: "+oneLine(s.Skipped), "-", "-", "-", "-", "-")
			continue
		}
		rss, cpu := "-", "-"
		if s.IdleKnown {
			rss, cpu = number(s.IdleRSSMiB), fmt.Sprintf("%.2f", s.IdleCPUPercent)
		}
		version := oneLine(s.Version)
		if s.Failure != "" {
			version += " FAILED"
		}
		row(b, s.Name, version, positive(s.ReadyMs), rss, cpu, positive(s.EndRSSMiB), r.layouts(s.Name))
	}
	b.WriteByte('\n')
}

func (r *Report) writeCells(b *strings.Builder) {
	row(b, "workload", "system", "ops/s", "p50 ms", "p99 ms", "p99.9 ms", "server CPU us/op", "client CPU us/op", "written B/op",
		"stored B/op", "fsyncs/op", "logged/op", "x Redis", "x etcd")
	row(b, append([]string{"---", "---"}, slices.Repeat([]string{"--:"}, 12)...)...)
	for _, c := range r.allCells() {
		title := c.Title
		if c == r.Collecting {
			title += ", collecting"
		}
		if !c.OK() {
			row(b, append([]string{title, c.System, "FAILED"}, slices.Repeat([]string{"-"}, 11)...)...)
			continue
		}
		row(b, title, c.System, c.show(OpsPerSecond), c.show(P50Ms), c.show(P99Ms), c.show(P999Ms), c.show(ServerCPU),
			c.show(ClientCPU), c.show(WrittenBytes), c.show(StoredBytes), c.show(Syncs), c.show(Logged), r.ratio(c, system.Redis), r.ratio(c, system.Etcd))
	}
	b.WriteByte('\n')
}

// layouts lists the layouts that a system had at the start of its rounds.
func (r *Report) layouts(name string) string {
	var seen []string
	for _, c := range r.allCells() {
		for _, round := range c.Rounds {
			if c.System == name && round.Layout != nil && !slices.Contains(seen, round.Layout.String()) {
				seen = append(seen, round.Layout.String())
			}
		}
	}
	return cmp.Or(strings.Join(seen, "; "), "-")
}

// ratio returns c's throughput divided by that of another program with the same clients.
func (r *Report) ratio(c *Cell, program string) string {
	of := r.ops(system.Counterpart(c.System, program), c.ID)
	if of == 0 {
		return "-"
	}
	return number(c.Median[OpsPerSecond] / of)
}

func (c *Cell) show(m Metric) string {
	v, ok := c.Median[m]
	if !ok {
		return "-"
	}
	return number(v)
}

func positive(v float64) string {
	if v <= 0 {
		return "-"
	}
	return number(v)
}

// number formats v with about three significant digits and thousands separators.
func number(v float64) string {
	switch {
	case v < 0:
		return "-" + number(-v)
	case v >= 99.95:
		return thousands(int64(v + 0.5))
	case v >= 9.995:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case v >= 0.9995 || v == 0:
		return strconv.FormatFloat(v, 'f', 2, 64)
	default:
		return strconv.FormatFloat(v, 'f', 3, 64)
	}
}

func thousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for at := len(s) - 3; at > 0; at -= 3 {
		s = s[:at] + "," + s[at:]
	}
	return s
}

// writeHeader begins a table. Its first columns hold labels, and the others hold figures.
func writeHeader(b *strings.Builder, labels int, titles ...string) {
	row(b, titles...)
	b.WriteString("|" + strings.Repeat("---|", labels) + strings.Repeat("--:|", len(titles)-labels) + "\n")
}

func row(b *strings.Builder, columns ...string) {
	b.WriteString("| " + strings.Join(columns, " | ") + " |\n")
}

// oneLine makes text fit a table cell.
func oneLine(s string) string {
	return strings.NewReplacer("\n", " ", "|", "/").Replace(strings.TrimSpace(s))
}

// Line is the progress line of one round.
func (r Round) Line() string {
	if r.Failure != "" {
		return "FAILED: " + r.Failure
	}
	m := r.Metrics
	return fmt.Sprintf("%10s ops/s  p50 %s  p99 %s ms  CPU %s us  %.0f errors", number(m[OpsPerSecond]), number(m[P50Ms]),
		number(m[P99Ms]), positive(m[ServerCPU]), m[Errors])
}
