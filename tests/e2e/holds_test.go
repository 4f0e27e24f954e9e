package e2e

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kahuna/tests/framework"
)

// A restricted user can neither end another user's snapshot hold nor keep a backup from running.
func TestHoldsOfRestrictedUser(t *testing.T) {
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--history-holds-max", "3", "--history-holds-per-user-max", "1"}})
	admin, jobs := connect(t, s.Listen), connect(t, s.Listen)
	do(t, admin, strings.Fields("ACL SETUSER jobs on >pw +@all -@admin -@dangerous ~jobs:*")...)
	do(t, jobs, "AUTH", "jobs", "pw")
	adminHold := strconv.FormatInt(do(t, admin, "SNAPSHOT", "HOLD", "600000").Parts[0].Int, 10)
	jobsHold := strconv.FormatInt(do(t, jobs, "SNAPSHOT", "HOLD", "600000").Parts[0].Int, 10)
	for command, want := range map[string]string{
		"SNAPSHOT RELEASE " + adminHold:      "NOPERM",
		"SNAPSHOT RENEW " + adminHold + " 1": "NOPERM",
		"SNAPSHOT HOLD 1000":                 "history-holds-per-user-max is 1",
	} {
		if r, err := jobs.Do(strings.Fields(command)...); err != nil || !strings.Contains(r.Err(), want) {
			t.Errorf("%s: got %v, %v; want an error with %q", command, r, err, want)
		}
	}
	do(t, admin, "SNAPSHOT", "HOLD", "600000")
	if all, own := do(t, admin, "SNAPSHOT", "LIST"), do(t, jobs, "SNAPSHOT", "LIST"); len(all.Parts) != 3 || len(own.Parts) != 1 {
		t.Errorf("the administrator lists %v and the user lists %v", all, own)
	}
	if r := do(t, admin, "BACKUP", "TO", filepath.Join(t.TempDir(), "backup")); r.Int == 0 {
		t.Errorf("backup at the limit of holds: %v", r)
	}
	if r := do(t, admin, "SNAPSHOT", "RELEASE", jobsHold); r.Int != 1 {
		t.Errorf("the administrator cannot release a user's hold: %v", r)
	}
}
