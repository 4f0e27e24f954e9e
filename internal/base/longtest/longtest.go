// Package longtest marks tests that a short run leaves out, as the one with the race detector in .ci/run, where they take several times as long.
package longtest

import "testing"

// Mark skips the test under go test -short.
func Mark(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long")
	}
}
