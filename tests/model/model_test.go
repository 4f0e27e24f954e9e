package model

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

var (
	guardPattern     = regexp.MustCompile(`(?m)^#define ((?:GUARD|FAULT)_\w+) +(\d+)`)
	violationPattern = regexp.MustCompile(`assertion violated .*`)
	statesPattern    = regexp.MustCompile(`\S+ states, stored`)
)

// Each model has no violation. It has one without any single guard, and one for each fault of an earlier design.
func TestModels(t *testing.T) {
	longtest.SkipIfShort(t)
	models, err := filepath.Glob("*.pml")
	if err != nil || len(models) == 0 {
		t.Fatalf("found no models: %v", err)
	}
	for _, model := range models {
		t.Run(model, func(t *testing.T) { checkModel(t, model) })
	}
}

func checkModel(t *testing.T, model string) {
	source, err := os.ReadFile(model)
	if err != nil {
		t.Fatal(err)
	}
	dir := buildVerifier(t, model)
	report := verify(t, dir, "0")
	incomplete := strings.Contains(report, "Search not completed") || strings.Contains(report, "depth too small")
	if incomplete || !strings.Contains(report, "errors: 0") {
		t.Errorf("the model with all guards does not verify:\n%s", report)
	}
	t.Logf("with all guards: %s", statesPattern.FindString(report))
	guards := guardPattern.FindAllStringSubmatch(string(source), -1)
	if len(guards) == 0 {
		t.Fatal("the model has no guards")
	}
	for _, guard := range guards {
		report := verify(t, dir, guard[2])
		violation := violationPattern.FindString(report)
		if violation == "" {
			t.Errorf("the model has no violation in the variant %s:\n%s", guard[1], report)
		}
		t.Logf("%s: %s", guard[1], violation)
	}
}

// buildVerifier compiles a model and returns the directory of its verifier.
func buildVerifier(t *testing.T, model string) string {
	t.Helper()
	longtest.Need(t, "spin", "gcc")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	run(t, dir, exec.Command("spin", "-a", model))
	run(t, dir, exec.Command("gcc", "-O1", "-w", "-DSAFETY", "-o", "pan", "pan.c"))
	return dir
}

// verify searches all states of the model without a guard, and returns the verifier's report.
func verify(t *testing.T, dir, without string) string {
	t.Helper()
	cmd := exec.Command(filepath.Join(dir, "pan"), "-n", "-w22")
	cmd.Env = append(os.Environ(), "WITHOUT="+without)
	return run(t, dir, cmd)
}

func run(t *testing.T, dir string, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
