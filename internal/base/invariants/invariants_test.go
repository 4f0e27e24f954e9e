package invariants

import (
	"os/exec"
	"strings"
	"testing"
)

func TestEnabledInTests(t *testing.T) {
	if !Enabled {
		t.Error("assertions are off in a test binary")
	}
}

func TestCatch(t *testing.T) {
	if got := Catch(func() { Failf("count %d", 3) }); got != "count 3" {
		t.Errorf("with a violation: got %q", got)
	}
	if got := Catch(func() {}); got != "" {
		t.Errorf("without a violation: got %q", got)
	}
}

func TestOffInPlainBuild(t *testing.T) {
	if out, err := exec.Command("go", "run", "./testdata/violate").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestViolationEndsProcessDespiteRecover(t *testing.T) {
	out, err := exec.Command("go", "run", "-ldflags="+LinkerFlag, "./testdata/violate").CombinedOutput()
	if err == nil {
		t.Error("the program has succeeded")
	}
	for _, want := range []string{"panic: invariant violated: the count must be even: 3", "main.main()"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}
