package health

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestVerdictLog(t *testing.T) {
	var out strings.Builder
	l := verdictLog{log: zerolog.New(&out)}
	for _, c := range []struct {
		second  time.Duration
		verdict Verdict
		reason  string
		level   string // "" if nothing is logged
	}{
		{0, Healthy, "3 nodes up", "info"},
		{96, Unavailable, "no leader", ""},
		{98, Healthy, "4 nodes up", ""},
		{100, Degraded, "a sync takes 390ms", ""},
		{102, Degraded, "a sync takes 400ms", "warn"},
		{104, Degraded, "a sync takes 410ms", ""},
		{162, Degraded, "n2 is down", "warn"},
		{400, Degraded, "n2 is down", ""},
		{402, Unavailable, "no leader", ""},
		{404, Unavailable, "no leader", "warn"},
		{406, Healthy, "4 nodes up", "info"},
		{408, Unavailable, "no leader", ""},
		{410, Degraded, "n2 is down", "warn"}, // A fault is logged even if its verdict alternates.
	} {
		out.Reset()
		l.observe(&Report{Verdict: c.verdict, Reason: c.reason}, c.second*time.Second)
		want := `{"level":"` + c.level + `","reason":"` + c.reason + `","message":"the cluster is ` + string(c.verdict) + "\"}\n"
		if c.level == "" {
			want = ""
		}
		if out.String() != want {
			t.Errorf("second %d: logged %q, want %q", c.second, out.String(), want)
		}
	}
}
