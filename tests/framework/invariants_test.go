package framework

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLoggedViolation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for log, want := range map[string]bool{
		"ready\n": false,
		"ready\npanic: invariant violated: count 3\nready\n": true,
	} {
		if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := loggedViolation(path); (err != nil) != want {
			t.Errorf("log %q: got %v", log, err)
		}
	}
}
