package plot

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
	"kahuna/tests/bench/workload"
)

const (
	barHeight = vg.Length(11)
	barsFrame = 0.8*vg.Inch + legendHeight // the height of all but the bars
	// labelRoom is the length of the axis relative to the longest bar. It leaves room for the bar's
	// value.
	labelRoom = 1.15
)

// bars is a panel with a group of horizontal bars for each row, and a bar for each program. Its
// scale is linear and starts at zero.
type bars struct {
	title, axis string
	rows        []report.Row
	label       func(report.Row) string
	metric      report.Metric
	unit        float64 // the value of the metric that is shown as 1
}

// addBars adds a panel unless it has no rows.
func (f *figure) addBars(b bars) {
	if len(b.rows) == 0 {
		return
	}
	p := newPanel(b.title, b.axis)
	longest := 0.0
	var labels []plot.Tick
	for i, row := range b.rows {
		labels = append(labels, plot.Tick{Value: -float64(i), Label: b.label(row)})
		for _, c := range row.Cells {
			longest = max(longest, b.value(c))
		}
	}
	f.rows = append(f.rows, b.rows...)
	p.Add(b)
	p.X.Min, p.X.Max = 0, max(longest*labelRoom, math.SmallestNonzeroFloat32)
	p.X.Tick.Marker, p.X.Width, p.X.Tick.Length = plot.ConstantTicks{}, 0, 0
	p.Y.Min, p.Y.Max = 0.5-float64(len(b.rows)), 0.5
	p.Y.Tick.Marker, p.Y.Tick.Length, p.Y.Width = plot.ConstantTicks(labels), 0, 0
	f.panels = append(f.panels, p)
	f.height = max(f.height, barsFrame+vg.Length(len(b.rows)*(len(report.Programs(b.rows))+1))*barHeight)
}

// value returns the length of a cell's bar, or 0 if it has none.
func (b bars) value(c *report.Cell) float64 {
	if !c.OK() {
		return 0
	}
	return c.Median[b.metric] / b.unit
}

// Plot implements plot.Plotter.
func (b bars) Plot(c draw.Canvas, p *plot.Plot) {
	x, y := p.Transforms(&c)
	style := p.Legend.TextStyle
	style.Font, style.XAlign, style.YAlign = sans(9), draw.XLeft, draw.YCenter
	programs := report.Programs(b.rows)
	for i, row := range b.rows {
		top := y(-float64(i)) + barHeight*vg.Length(len(programs))/2
		for _, program := range programs {
			if v := b.value(row.Cell(program)); v > 0 {
				bar := vg.Rectangle{Min: vg.Point{X: x(0), Y: top - barHeight + 1}, Max: vg.Point{X: x(v), Y: top}}
				c.SetColor(colors[program])
				c.Fill(bar.Path())
				c.FillText(style, vg.Point{X: x(v) + 3, Y: top - barHeight/2 + 1}, shortNumber(v))
			}
			top -= barHeight
		}
	}
}

// shortNumber formats v with two or three significant digits.
func shortNumber(v float64) string {
	switch {
	case v >= 99.95:
		return fmt.Sprintf("%.0f", v)
	case v >= 0.995:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// throughputFigure has a panel for each cluster size of the comparison.
func throughputFigure(r *report.Run) figure {
	f := figure{name: "throughput"}
	for _, one := range r.Part(report.Compare) {
		title := fmt.Sprint(one.Nodes, " nodes")
		if one.Nodes == 1 {
			title = "1 node"
		}
		f.addBars(bars{title: title, axis: "thousand operations per second", rows: report.Rows(one), metric: report.OpsPerSecond, unit: 1000,
			label: func(row report.Row) string { return workloadLabel(one, row) }})
	}
	return f
}

// workloadLabel names a row. It adds the client setup if the report has several for the workload.
func workloadLabel(r *report.Report, row report.Row) string {
	first := row.Cells[0]
	setup := system.Counterpart(first.System, "")
	for _, c := range r.Cells {
		if c.ID == first.ID && setup != "" && system.Counterpart(c.System, "") != setup {
			return first.ID + " (" + setup[1:] + ")"
		}
	}
	return first.ID
}

// scaleFigure has a panel for each workload, with the busiest node's CPU time per operation in each cluster.
func scaleFigure(r *report.Run) figure {
	f := figure{name: "scale"}
	rows := report.Rows(r.Part(report.Scale)...)
	for _, id := range []string{workload.IDSet, workload.IDGet} {
		f.addBars(bars{title: "CPU per " + strings.ToUpper(id), axis: "microseconds at the busiest node", metric: report.BusiestCPU, unit: 1,
			rows:  slices.DeleteFunc(slices.Clone(rows), func(row report.Row) bool { return row.Cells[0].ID != id }),
			label: report.Row.ScaleLabel})
	}
	return f
}

// delayFigure has a panel for each round-trip time, with the median latencies.
func delayFigure(r *report.Run) figure {
	f := figure{name: "delay"}
	rows := report.Rows(r.Part(report.Delay)...)
	for len(rows) > 0 {
		roundTrip, n := rows[0].Setup.RoundTrip, 1
		for n < len(rows) && rows[n].Setup.RoundTrip == roundTrip {
			n++
		}
		f.addBars(bars{title: fmt.Sprintf("3 nodes, %g ms round trip", roundTrip.Seconds()*1000), axis: "median latency in milliseconds",
			rows: rows[:n], metric: report.P50Ms, unit: 1, label: func(row report.Row) string { return row.Cells[0].ID }})
		rows = rows[n:]
	}
	return f
}
