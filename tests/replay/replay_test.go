package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

const planted = "./tests/replay/testdata/planted"

// shell runs a command in the root of the repository. Its first run compiles the standard library.
func shell(t *testing.T, command string) (out string, passed bool) {
	t.Helper()
	longtest.SkipUnlessFull(t)
	cmd := exec.CommandContext(t.Context(), "bash", "-c", command)
	cmd.Dir = "../.."
	text, err := cmd.CombinedOutput()
	return string(text), err == nil
}

var attribute = regexp.MustCompile(`(?m)^=== ATTR +\S+ (\S+) (.*)$`)

// attributes runs tests that must pass, and returns the values of each of their attributes.
func attributes(t *testing.T, arguments string) map[string][]string {
	t.Helper()
	out, passed := shell(t, "go run ./tests/replay -v "+arguments)
	found := map[string][]string{}
	for _, match := range attribute.FindAllStringSubmatch(out, -1) {
		found[match[1]] = append(found[match[1]], match[2])
	}
	if !passed || len(found) == 0 {
		t.Fatalf("%s has failed or reported nothing:\n%s", arguments, out)
	}
	for _, values := range found {
		slices.Sort(values)
	}
	return found
}

func TestSweepFindsPlantedBugAndReplaysIt(t *testing.T) {
	out, passed := shell(t, "go run ./tests/replay -seeds 200 -run Gap "+planted)
	repeat := regexp.MustCompile(`go run .*`).FindString(out)
	if passed || !strings.Contains(repeat, "TestWithGap") || strings.Contains(out, "FAIL TestWithoutGap") {
		t.Fatalf("only the test with the planted bug must fail:\n%s", out)
	}
	for range 5 {
		if out, passed := shell(t, repeat); passed || !strings.Contains(out, "the lock has 2 holders") {
			t.Fatalf("%s has not repeated the failure:\n%s", repeat, out)
		}
	}
}

func TestSeedDecidesEachSourceOfDisorder(t *testing.T) {
	const arguments = "-seeds 5 -run Orders " + planted
	first, second := attributes(t, arguments), attributes(t, arguments)
	for source, samples := range first {
		if !slices.Equal(samples, second[source]) {
			t.Errorf("%s: the same seeds gave %q and %q", source, samples, second[source])
		}
		if samples[0] == samples[len(samples)-1] {
			t.Errorf("%s: every seed gave %s", source, samples[0])
		}
	}
}

func TestTwiceFindsDisorder(t *testing.T) {
	out, passed := shell(t, "go run ./tests/replay -twice -run 'RealClock|Orders' "+planted)
	if passed || !strings.Contains(out, "FAIL TestRealClock: two runs had different schedules") || !strings.Contains(out, "1 passed, 1 failed") {
		t.Errorf("only the test that reads the real clock must fail:\n%s", out)
	}
}

// The seed of the simulation, which decides its faults and clients, is the same in all three runs.
func TestWholeClusterReplays(t *testing.T) {
	const simulation = " -run '^TestNodes$' ./tests/sim/nodesim -args -seed 2"
	both, again := attributes(t, "-seeds 2"+simulation)["history"], attributes(t, "-seed 1"+simulation)["history"]
	if len(both) != 2 || both[0] == both[1] || !slices.Contains(both, again[0]) {
		t.Errorf("seeds 1 and 2 gave the histories %q, and seed 1 then gave %q", both, again)
	}
}

func TestSweepOfNoTestFails(t *testing.T) {
	if out, passed := shell(t, "go run ./tests/replay -run Misspelled "+planted); passed || !strings.Contains(out, "no test") {
		t.Errorf("a sweep without a test has not failed:\n%s", out)
	}
}

func TestToolchainThatDoesNotFit(t *testing.T) {
	first := patches[0]
	for name, text := range map[string]string{"no file": "", "no anchor": "package runtime", "two anchors": first.anchor + first.anchor} {
		src := t.TempDir()
		if path := filepath.Join(src, first.file); text != "" {
			os.MkdirAll(filepath.Dir(path), 0o700)
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		_, err := writeOverlay(src, t.TempDir())
		if err == nil || !strings.Contains(err.Error(), "does not fit this Go toolchain") || !strings.Contains(err.Error(), first.file) {
			t.Errorf("%s: got %v, want an error that names the toolchain and %s", name, err, first.file)
		}
	}
}
