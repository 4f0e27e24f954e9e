// Package steptest runs scripts in the format of github.com/cockroachdb/datadriven. Only tests
// import it.
//
// A script begins with a comment that says what it shows. Steps follow, separated by empty lines:
//
//	run
//	one or more commands, one on each line
//	----
//	the output of the commands
//	  the resulting state, indented
//
// With the flag -rewrite, a test writes the actual output into its scripts.
package steptest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// Player runs the commands of one script.
type Player interface {
	// Run runs one command and returns its output, which may be empty.
	Run(line string) string
	// State describes the state at the end of a step.
	State() string
}

// Files runs each script whose path matches the pattern, with a new Player.
func Files(t *testing.T, pattern string, start func(*testing.T) Player) {
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("no script matches %s (%v)", pattern, err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), func(t *testing.T) {
			script, err := os.ReadFile(path)
			if err != nil || !strings.HasPrefix(string(script), "# ") {
				t.Fatalf("%s does not begin with a comment that says what it shows (%v)", path, err)
			}
			p := start(t)
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				if d.Cmd != "run" || len(d.CmdArgs) > 0 {
					d.Fatalf(t, `the step begins with %q; put the line "run" before its commands`, d.Cmd)
				}
				return Step(p, d.Input)
			})
		})
	}
}

// Step runs the commands of one step and returns the text that follows "----".
func Step(p Player, commands string) string {
	var out strings.Builder
	for line := range strings.Lines(commands) {
		if output := p.Run(strings.TrimSpace(line)); output != "" {
			out.WriteString(output + "\n")
		}
	}
	for line := range strings.Lines(p.State()) {
		out.WriteString("  " + line)
	}
	return out.String()
}
