package cli

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/exit"
)

func TestHistory(t *testing.T) {
	s := startKV(t)
	s.expect("kv history k", exit.No, "", `key "k" has no history`)
	s.expect("kv history k --json", exit.No, "null\n", "")
	began, lease := time.Now(), s.output("cli LEASE GRANT 600000")
	for _, line := range []string{"SET k two\nlines", "DEL k", "KSET k lost NOREV", "KSET k leased LEASE " + lease, "LEASE REVOKE " + lease} {
		s.output("cli " + line)
	}
	since := s.output("cli TIMESTAMP")
	s.output("cli SET k brief PX 1")
	s.output("kv watch k --count 2 --since " + since)
	withoutDates := regexp.MustCompile(`\t20\d\d-\d\d-\d\dT[\d:.]{12}Z\t`)
	want := "7 expiry\n6 set\tbrief\n5 lease\n4 set\tleased\n3 set\t(omitted)\n2 delete\n1 set\ttwo\\nlines"
	if got := withoutDates.ReplaceAllString(s.output("kv history k"), " "); got != want {
		t.Errorf("printed %q, want %q", got, want)
	}

	s.output("cli ACL SETUSER reader on >pw ~k +khistory")
	first, _, _ := strings.Cut(s.output("kv history k --json --user reader --password pw"), "\n")
	var newest struct {
		Date    time.Time
		Event   any
		Deleted bool
	}
	err := json.Unmarshal([]byte(first), &newest)
	if err != nil || newest.Event != nil || !newest.Deleted {
		t.Errorf("without the feed, the newest revision is %s: %v", first, err)
	}
	if newest.Date.Sub(began).Abs() > testTimeout {
		t.Errorf("the date is %v, want about %v", newest.Date, began)
	}

	// The server refuses to send ten values of 4 MiB in one page.
	for range 10 {
		s.output("cli SET big " + strings.Repeat("x", 4<<20))
	}
	lines := strings.Split(s.output("kv history big"), "\n")
	for i, line := range lines {
		if len(lines) != 10 || !strings.HasPrefix(line, fmt.Sprint(10-i, "\t")) || len(line) < 4<<20 {
			t.Errorf("line %d of %d is %.60q", i, len(lines), line)
		}
	}
}
