// Package longtest skips slow tests under go test -short.
package longtest

import (
	"flag"
	"os"
	"os/exec"
	"testing"
)

// SkipIfShort skips the test under go test -short.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test; skipped with -short")
	}
}

// InnerLoop reports whether the tests run under go test -short without REQUIRE_RIG=1. CI runs the race
// detector with both. TestMain may call it.
func InnerLoop() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return testing.Short() && os.Getenv("REQUIRE_RIG") != "1"
}

// SkipInInnerLoop skips a test that starts a server process or takes half a second. Unlike with
// SkipIfShort, the race detector in CI still runs it.
func SkipInInnerLoop(t testing.TB) {
	t.Helper()
	if InnerLoop() {
		t.Skip("skipped with -short, unless REQUIRE_RIG is 1")
	}
}

// Full reports whether REQUIRE_RIG=1 selects the full suite, as .ci/run does.
func Full() bool { return os.Getenv("REQUIRE_RIG") == "1" }

// SkipUnlessFull skips a test that compiles an old release, builds a package or needs the libraries
// of another language, unless the full suite runs. -short also skips it.
func SkipUnlessFull(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	if !Full() {
		t.Skip("part of the full suite; set REQUIRE_RIG=1 to run it")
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
