// Package framework starts Kahuna processes for tests and benchmarks.
//
// Build compiles the binary. Start runs one Server on free loopback ports. NewCluster runs a
// Cluster whose nodes each have a network namespace and, optionally, a Disk that can lose power; it
// needs root, ip and nft. Process runs any other program. Package nemesis injects faults into a
// Cluster.
package framework

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/base/testutil/longtest"
)

// Root returns the directory of the kahuna module. It also works from the nested test modules.
func Root() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "kahuna").Output()
	if err != nil {
		return "", fmt.Errorf("cannot find the kahuna module; run inside the repository: %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Build compiles the kahuna binary of the module at root into dir and returns its path. It omits debug
// information, which slows the linker, and does not run git. Stack traces and profiles keep their symbols.
// The binary runs its assertions, so benchmarks use GoBuild instead.
func Build(root, dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, "kahuna"))
	if err != nil {
		return "", err
	}
	// Unlike go build, go run caches the executable, so the test packages link it only once. -exec copies it instead of running it.
	return path, runGo(context.Background(), root, "run", "-ldflags=-s "+invariants.LinkerFlag, "-buildvcs=false", "-exec=cp -f", ".", path)
}

// Export extracts the sources of a git revision of the repository at root into dir.
func Export(ctx context.Context, root, revision, dir string) error {
	script := `mkdir -p "$2" && git archive "$1" | tar -x -C "$2"`
	cmd := exec.CommandContext(ctx, "sh", "-ec", script, "sh", revision, dir)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("git archive %s: %w: %s", revision, err, out)
	}
	return nil
}

// GoBuild compiles the main package in directory src to the file out.
func GoBuild(ctx context.Context, src, out string, flags ...string) error {
	out, err := filepath.Abs(out)
	if err != nil {
		return err
	}
	return runGo(ctx, src, slices.Concat([]string{"build", "-o", out}, flags, []string{"."})...)
}

// runGo runs the go command in directory src.
func runGo(ctx context.Context, src string, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets go stop its children
	cmd.Dir = src
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s in %s: %w\n%s", args[0], src, err, output)
	}
	return nil
}

// Main builds the binary, stores its path in *program, runs the tests and returns the exit code.
// Under go test -short it does none of that.
func Main(tests *testing.M, root string, program *string) int {
	flag.Parse()
	if testing.Short() {
		return 0
	}
	dir, err := os.MkdirTemp("", "kahuna-program-")
	if err == nil {
		defer os.RemoveAll(dir)
		*program, err = Build(root, dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if longtest.Quick() { // A new server fills two segments with zeros.
		os.Setenv("KAHUNA_LOG_SEGMENT_BYTES", "8388608")
	}
	longtest.RaiseParallelism()
	return tests.Run()
}

// NoteSources stats every source file under root, so that `go test` invalidates its cached result
// when the binary changes. It has an effect only when it is called from a running test.
func NoteSources(root string) error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata"):
			return fs.SkipDir
		case strings.HasPrefix(d.Name(), "go.") || strings.HasSuffix(d.Name(), ".go") && !strings.HasSuffix(d.Name(), "_test.go"):
			_, err = os.Stat(path)
		}
		return err
	})
}

// previousCommit is the commit of the release from which a rolling upgrade must work.
const previousCommit = "59771fd7"

// ErrNoCommit means that the repository lacks the history of a release.
var ErrNoCommit = errors.New("the commit is not in this clone")

// BuildPrevious builds the previous release in dir, from the history of the repository at root.
func BuildPrevious(root, dir string) (string, error) {
	if err := exec.Command("git", "-C", root, "cat-file", "-e", previousCommit+"^{commit}").Run(); err != nil {
		return "", fmt.Errorf("%w: %s: %w", ErrNoCommit, previousCommit, err)
	}
	sources := filepath.Join(dir, "sources")
	if err := Export(context.Background(), root, previousCommit, sources); err != nil {
		return "", err
	}
	return Build(sources, dir)
}
