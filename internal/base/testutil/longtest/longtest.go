// Package longtest skips slow tests under go test -short.
package longtest

import (
	"flag"
	"os"
	"testing"
)

// SkipIfShort skips the test under go test -short.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test; skipped with -short")
	}
}

// SkipServers reports whether tests must not build a binary or start a server process. That holds
// under go test -short, unless REQUIRE_RIG is 1: CI runs the race detector with both. TestMain may
// call it.
func SkipServers() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return testing.Short() && os.Getenv("REQUIRE_RIG") != "1"
}

// SkipWithoutServers skips a test that starts a server process if SkipServers says so.
func SkipWithoutServers(t testing.TB) {
	t.Helper()
	if SkipServers() {
		t.Skip("starts a server process; skipped with -short")
	}
}
