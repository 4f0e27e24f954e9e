package router

import "testing"

// A failure at the former leader must not erase the hint of its successor.
func TestForgetHintKeepsAnotherLeader(t *testing.T) {
	var table Table
	table.SetHint(1, "new")
	for _, step := range []struct{ failed, want string }{{"old", "new"}, {"new", ""}} {
		table.ForgetHint(1, step.failed)
		if got := table.Hint(1); got != step.want {
			t.Errorf("after a failure at %s, the hint is %q, want %q", step.failed, got, step.want)
		}
	}
}
