// Package longtest marks slow tests, which go test -short skips.
package longtest

import "testing"

// Mark skips the test under go test -short.
func Mark(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test; skipped with -short")
	}
}
