package plot

import (
	"fmt"
	"image/color"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
)

// sustainedFigure shows the rate of every second, its mean, and half of the mean. It prefers the pass
// with collection.
func sustainedFigure(r *report.Run) (figure, error) {
	f := figure{name: "sustained", height: 3.2 * vg.Inch}
	one := r.Sustained()
	if one == nil || !one.Sustained.OK() {
		return f, nil
	}
	title, series := "SET in pipelines of 16: ", one.Sustained.Rounds[0].Series
	if one.Collecting.OK() {
		title, series = "SET in pipelines of 16, with collection: ", one.Collecting.Rounds[0].Series
	}
	points := make(plotter.XYs, len(series))
	for i, n := range series {
		points[i] = plotter.XY{X: float64(i + 1), Y: float64(n) / 1000}
	}
	line, err := plotter.NewLine(points)
	if err != nil {
		return f, err
	}
	line.Color, line.Width = colors[system.Kahuna], 1.2
	p := newPanel(title+one.Setup.String(), "seconds")
	p.Y.Label.Text = "thousand operations per second"
	p.Add(line)
	mean := report.Summarize(series).Mean / 1000
	addLevel(p, "mean", mean, color.Black)
	addLevel(p, "half the mean", mean/2, colors[system.Redis])
	p.X.Min, p.Y.Min, p.Y.Max = 0, 0, p.Y.Max*1.05
	f.panels = append(f.panels, p)
	return f, nil
}

// addLevel adds a dashed horizontal line.
func addLevel(p *plot.Plot, name string, y float64, c color.Color) {
	level := plotter.NewFunction(func(float64) float64 { return y })
	level.Color, level.Dashes, level.Samples = c, []vg.Length{4, 3}, 2
	p.Add(level)
	p.Legend.Add(fmt.Sprintf("%s: %s", name, shortNumber(y)), level)
}
