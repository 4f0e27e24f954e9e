// Package docrun runs the commands of a documentation page, so that a test fails when a documented
// procedure stops working.
package docrun

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/tests/framework"
)

// Blocks returns the indented and fenced code blocks between a heading of a Markdown file and the
// next heading. It fails the test unless there are exactly count, so that no new block goes untested.
func Blocks(t testing.TB, file, heading string, count int) []string {
	t.Helper()
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	found := blocks(string(page), heading)
	if len(found) != count {
		t.Fatalf("%s has %d code blocks under %q, but the test runs %d: %q", file, len(found), heading, count, found)
	}
	return found
}

// blocks takes text as indented code if it follows an empty line and is indented by four spaces, or
// by seven within a numbered list.
func blocks(page, heading string) (found []string) {
	var inSection, fenced, inBlock, afterBlank bool
	for line := range strings.Lines(page) {
		trimmed := strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(trimmed, "```"):
			fenced, inBlock = !fenced, false
		case fenced || trimmed != "" && strings.HasPrefix(line, "    ") && (inBlock || afterBlank):
			if inSection && !inBlock {
				found = append(found, "")
			}
			if inBlock = true; inSection {
				if !fenced {
					line = strings.TrimPrefix(strings.TrimPrefix(line, "       "), "    ")
				}
				found[len(found)-1] += line
			}
		case strings.HasPrefix(line, "#"):
			inSection, inBlock = strings.TrimSpace(strings.TrimLeft(line, "#")) == heading, false
		default:
			inBlock = false
		}
		afterBlank = trimmed == ""
	}
	return found
}

// Shell runs code blocks with bash. It inherits no KAHUNA_ variables.
type Shell struct {
	Dir string   // the working directory, which is empty at first
	Env []string // additional variables, as NAME=value
	// Replace holds pairs of a documented text and the text to run instead, such as a path under Dir
	// or a loopback address. Earlier pairs take precedence.
	Replace []string

	t   testing.TB
	bin string
}

// NewShell returns a Shell in which the command kahuna is binary, whose file must have that name.
func NewShell(t testing.TB, binary string) *Shell {
	return &Shell{t: t, Dir: t.TempDir(), bin: filepath.Dir(binary)}
}

// Expand applies Replace to text.
func (s *Shell) Expand(text string) string { return strings.NewReplacer(s.Replace...).Replace(text) }

func (s *Shell) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	for _, entry := range os.Environ() {
		if !strings.HasPrefix(entry, "KAHUNA_") {
			cmd.Env = append(cmd.Env, entry)
		}
	}
	cmd.Env = append(append(cmd.Env, "PATH="+s.bin+":"+os.Getenv("PATH")), s.Env...)
	cmd.Dir, cmd.WaitDelay = s.Dir, time.Second
	return cmd
}

// runTimeout is long enough that a busy machine does not fail a test.
const runTimeout = 5 * time.Minute

// Try runs a block until a command fails, and returns its standard output and error.
func (s *Shell) Try(block string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), runTimeout)
	defer cancel()
	out, err := s.command(ctx, s.Expand(block)).CombinedOutput()
	return string(out), err
}

// Run is like Try, but fails the test if a command fails.
func (s *Shell) Run(block string) string {
	s.t.Helper()
	out, err := s.Try(block)
	if err != nil {
		s.t.Fatalf("%s\nfailed: %v\n%s", s.Expand(block), err, out)
	}
	return out
}

// Start runs one long-lived command, such as kahuna server, until the test ends. It returns the
// process and the path of its log, which a failed test prints.
func (s *Shell) Start(command string) (p *framework.Process, log string) {
	s.t.Helper()
	log = filepath.Join(s.t.TempDir(), "log")
	p, err := framework.StartProcess(s.command(context.Background(), "exec env "+strings.TrimSpace(s.Expand(command))), log)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		p.Kill()
		if out, _ := os.ReadFile(log); s.t.Failed() {
			s.t.Logf("%s\n%s", command, out[max(0, len(out)-8<<10):])
		}
	})
	return p, log
}

// Commands splits a block of Redis commands into their words, without comments. It does not
// interpret quotes.
func Commands(block string) (commands [][]string) {
	for line := range strings.Lines(block) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			commands = append(commands, words)
		}
	}
	return commands
}
