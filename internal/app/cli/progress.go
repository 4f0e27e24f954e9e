package cli

import (
	"fmt"
	"io"

	"kahuna/internal/base/text"
)

// progressLine is a line of a terminal that each report replaces. The zero value shows nothing.
type progressLine struct{ terminal io.Writer }

// newProgressLine returns a line that shows nothing unless w is a terminal.
func newProgressLine(w io.Writer) progressLine {
	if !text.IsTerminal(w) {
		return progressLine{}
	}
	return progressLine{w}
}

func (p progressLine) show(format string, args ...any) {
	if p.terminal != nil {
		fmt.Fprintf(p.terminal, "\r\x1b[K"+format, args...)
	}
}

func (p progressLine) clear() { p.show("") }
