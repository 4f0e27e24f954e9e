// Package plot draws the results of a run as SVG and PNG files.
package plot

import (
	"bytes"
	"fmt"
	"image/color"
	"os"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"kahuna/tests/bench/report"
	"kahuna/tests/bench/system"
)

const (
	width        = 9 * vg.Inch
	legendHeight = vg.Length(20)
	legendEntry  = vg.Length(72) // the width of one entry
)

// colors are those of the programs. They differ in lightness, so that they remain distinct without
// color vision.
var colors = map[string]color.Color{
	system.Kahuna: color.RGBA{R: 0x00, G: 0x5a, B: 0x9c, A: 0xff},
	system.Redis:  color.RGBA{R: 0xd5, G: 0x5e, B: 0x00, A: 0xff},
	system.Etcd:   color.RGBA{R: 0x99, G: 0x99, B: 0x99, A: 0xff},
}

// figure is one file, with its panels side by side.
type figure struct {
	name   string
	height vg.Length
	panels []*plot.Plot
	rows   []report.Row // of all panels with bars; the legend names their programs
}

// Write draws the figures for which the run has results into dir, and creates dir if necessary.
func Write(dir string, r *report.Run) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	sustained, err := sustainedFigure(r)
	if err != nil {
		return fmt.Errorf("draw the sustained run: %w", err)
	}
	for _, f := range []figure{throughputFigure(r), scaleFigure(r), delayFigure(r), sustained} {
		if len(f.panels) == 0 {
			continue
		}
		for _, format := range []string{"svg", "png"} {
			if err := f.save(filepath.Join(dir, f.name+"."+format), format); err != nil {
				return fmt.Errorf("draw %s: %w", f.name, err)
			}
		}
	}
	return nil
}

func (f figure) save(path, format string) error {
	canvas, err := draw.NewFormattedCanvas(width, f.height, format)
	if err != nil {
		return err
	}
	whole := draw.New(canvas)
	// An opaque background keeps the text readable on a dark page.
	whole.SetColor(color.White)
	whole.Fill(whole.Rectangle.Path())
	tiles := draw.Tiles{Rows: 1, Cols: len(f.panels), PadX: 16, PadTop: 8, PadBottom: 8, PadLeft: 8, PadRight: 12}
	if programs := report.Programs(f.rows); len(programs) > 0 {
		tiles.PadBottom += legendHeight
		drawLegend(whole, f.panels[0].Legend.TextStyle, programs)
	}
	for i, p := range f.panels {
		p.Draw(tiles.At(whole, i, 0))
	}
	var b bytes.Buffer
	if _, err := canvas.WriteTo(&b); err != nil {
		return err
	}
	data := b.Bytes()
	if format == "svg" {
		// The SVG only names its font. Arial has the same metrics and is installed more widely.
		data = bytes.ReplaceAll(data, []byte("font-family:Liberation Sans"), []byte("font-family:Liberation Sans,Arial,sans-serif"))
	}
	return os.WriteFile(path, data, 0o644)
}

// drawLegend draws one line of entries, centered at the bottom.
func drawLegend(c draw.Canvas, style draw.TextStyle, programs []string) {
	style.XAlign, style.YAlign = draw.XLeft, draw.YCenter
	at := vg.Point{X: (width - legendEntry*vg.Length(len(programs))) / 2, Y: legendHeight / 2}
	for _, program := range programs {
		c.SetColor(colors[program])
		c.Fill(vg.Rectangle{Min: at, Max: at.Add(vg.Point{X: 10, Y: 10})}.Path())
		c.FillText(style, at.Add(vg.Point{X: 14, Y: 6}), report.ProgramTitle(program))
		at.X += legendEntry
	}
}

func sans(size vg.Length) font.Font {
	return font.Font{Typeface: "Liberation", Variant: "Sans", Size: size}
}

func newPanel(title, xLabel string) *plot.Plot {
	p := plot.New()
	p.Title.Text, p.X.Label.Text = title, xLabel
	p.Title.TextStyle.Font, p.Title.Padding = sans(12), 6
	p.Legend.TextStyle.Font = sans(10)
	for _, axis := range []*plot.Axis{&p.X, &p.Y} {
		axis.Label.TextStyle.Font, axis.Tick.Label.Font = sans(10), sans(10)
	}
	return p
}
