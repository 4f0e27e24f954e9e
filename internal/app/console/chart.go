package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// Charts are drawn in a box of this size, which the browser stretches.
const chartWidth, chartHeight = 300, 100

// chart is a line chart of recent traffic.
type chart struct {
	Title, Class string
	Value, Note  string // about the latest sample
	Top, Span    string // the labels of the axes
	Line, Area   string // SVG paths of the main series
	Second       string // the SVG path of a second series
}

// series returns the value of a sample, or NaN if it has none.
type series func(health.Sample) float64

func trafficCharts(samples []health.Sample, verdict health.Verdict) []chart {
	if len(samples) == 0 {
		return nil
	}
	rate := func(v float64) string { return formatNumber(v) }
	throughput := plot(samples, 10, rate, func(s health.Sample) float64 { return s.CommandsPerSec }, nil)
	throughput.Title, throughput.Class, throughput.Note = "Throughput", "throughput", "commands per second"
	failures := plot(samples, 1, rate, func(s health.Sample) float64 { return s.ErrorsPerSec }, nil)
	failures.Title, failures.Class, failures.Note = "Errors", "errors", "error replies per second"
	return []chart{throughput, latencyChart(samples, verdict), failures}
}

const (
	// noValue is shown for a figure that is not known.
	noValue = "–"
	// outageWindow is longer than the default request timeout, so it has the commands that timed out.
	outageWindow = 10 * time.Second
)

// latencyChart leaves out the samples without commands. A command counts only once it has finished,
// so during an outage a low latency says nothing about those that are waiting.
func latencyChart(samples []health.Sample, verdict health.Verdict) chart {
	measured := func(s health.Sample, micros int64) float64 {
		if s.CommandsPerSec == 0 {
			return math.NaN()
		}
		return float64(micros)
	}
	c := plot(samples, 1000, func(v float64) string { return formatMicros(int64(v)) },
		func(s health.Sample) float64 { return measured(s, s.P99Micro) }, func(s health.Sample) float64 { return measured(s, s.P50Micro) })
	c.Title, c.Class = "Latency", "latency"
	last := samples[len(samples)-1]
	var worst int64
	for _, s := range samples {
		if last.Time-s.Time < outageWindow.Milliseconds() {
			worst = max(worst, s.P99Micro)
		}
	}
	switch {
	case verdict == health.Unavailable && worst >= time.Second.Microseconds():
		c.Value, c.Note = formatMicros(worst), "highest p99 in "+text.Duration(outageWindow)
	case verdict == health.Unavailable:
		c.Value, c.Note = noValue, "commands wait or fail"
	case last.CommandsPerSec == 0:
		c.Value, c.Note = noValue, "no commands"
	default:
		c.Note = "p99 · median " + formatMicros(last.P50Micro)
	}
	return c
}

// plot draws one or two series. The vertical axis reaches at least topMin.
func plot(samples []health.Sample, topMin float64, format func(float64) string, main, second series) chart {
	last, top := samples[len(samples)-1], topMin
	for _, s := range samples {
		if main(s) > top { // The builtin max would return NaN.
			top = main(s)
		}
	}
	top = roundUp(top)
	span := max(time.Duration(last.Time-samples[0].Time)*time.Millisecond, 10*time.Second).Round(time.Second)
	c := chart{Value: format(main(last)), Top: format(top), Span: text.Duration(span)}
	c.Line, c.Area = paths(samples, span, top, main)
	if second != nil {
		c.Second, _ = paths(samples, span, top, second)
	}
	return c
}

// roundUp returns the next number of the form 1, 2 or 5 times a power of ten.
func roundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, factor := range []float64{1, 2, 5} {
		if v <= factor*unit {
			return factor * unit
		}
	}
	return 10 * unit
}

// paths returns the line of a series and the area below it. Both are interrupted where samples are
// missing.
func paths(samples []health.Sample, span time.Duration, top float64, value series) (line, area string) {
	end, gap := samples[len(samples)-1].Time, 2*health.SampleInterval.Milliseconds()
	var lines, areas, run strings.Builder
	var firstX float64
	samples = slices.DeleteFunc(slices.Clone(samples), func(s health.Sample) bool { return math.IsNaN(value(s)) })
	for i, s := range samples {
		x := chartWidth * (1 - float64(end-s.Time)/float64(span.Milliseconds()))
		if run.Len() == 0 {
			firstX = x
		}
		fmt.Fprintf(&run, " %.1f,%.1f", x, chartHeight*(1-value(s)/top))
		if i == len(samples)-1 || samples[i+1].Time-s.Time > gap {
			fmt.Fprintf(&lines, "M%s", run.String())
			if x == firstX {
				lines.WriteString(" h-4") // A single sample has no line.
			}
			fmt.Fprintf(&areas, "M%s V%d H%.1f Z", run.String(), chartHeight, firstX)
			run.Reset()
		}
	}
	return lines.String(), areas.String()
}
