// Package longtest assigns tests to the three suites, each of which includes the one before:
//
//	go test -short        no slow tests and no server processes
//	go test               all tests that need only Go
//	TEST_FULL=1 go test   the full suite
package longtest

import (
	"os"
	"os/exec"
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
