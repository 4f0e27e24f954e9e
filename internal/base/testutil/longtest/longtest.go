// Package longtest assigns tests to the three suites, each of which includes the one before:
//
//	go test -short        no slow tests and no server processes
//	go test               the quick suite: all unit tests, and one run of each kind of scenario
//	TEST_FULL=1 go test   the full suite: all seeds, rows, sizes and scenarios, and the tests that need more than Go
package longtest

import (
	"flag"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// SkipIfShort skips the test under go test -short. It suits a test that starts a server process or
// takes half a second.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test; skipped with -short")
	}
}

// Full reports whether TEST_FULL=1 selects the full suite, as .ci/run does.
func Full() bool { return os.Getenv("TEST_FULL") == "1" }

// Quick reports whether tests leave out their further seeds, rows, sizes and scenarios. They do unless TEST_FULL=1 is
// set, -run selects them, or one of their own flags is given, such as -seed. It does not depend on -short.
// The flags must have been parsed.
func Quick() bool {
	selected := false
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "test.run" || !strings.HasPrefix(f.Name, "test.") {
			selected = true
		}
	})
	return !Full() && !selected
}

// SkipIfQuick skips the test in the quick suite. It suits a further row or a long scenario that needs only Go.
func SkipIfQuick(t testing.TB) {
	t.Helper()
	if Quick() {
		t.Skip("not part of the quick suite; set TEST_FULL=1 or select it with -run")
	}
}

// Pick returns quick in the quick suite, and full otherwise. It suits a size, a number of seeds or a list of rows.
func Pick[T any](quick, full T) T {
	if Quick() {
		return quick
	}
	return full
}

// SkipUnlessFull skips the test outside the full suite, and under -short. It suits a test that needs root,
// the repository's history, a download or another language's tools.
func SkipUnlessFull(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	if !Full() {
		t.Skip("part of the full suite; set TEST_FULL=1 to run it")
	}
}

// Need is SkipUnlessFull for a test that runs other programs. It fails the test if one is not installed.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	SkipUnlessFull(t)
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("%v; install it as .ci/run does", err)
		}
	}
}

// RaiseParallelism lets the quick suite run eight parallel tests at once, even on fewer cores. It suits a package
// whose parallel tests mostly wait. TestMain calls it before m.Run, and an explicit -parallel overrides it.
func RaiseParallelism() {
	const tests = 8
	flag.Parse()
	explicit := false
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "test.parallel" {
			explicit = true
		}
	})
	if Quick() && !explicit {
		_ = flag.Set("test.parallel", strconv.Itoa(max(tests, runtime.GOMAXPROCS(0)))) // Every test binary has this flag.
	}
}
