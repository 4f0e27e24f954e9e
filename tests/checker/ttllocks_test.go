package checker

import (
	"testing"
	"time"
)

func TestTTLLocks(t *testing.T) {
	const ms = time.Millisecond
	grant := func(key string, call, ret time.Duration) TTLGrant {
		return TTLGrant{key, call * ms, ret * ms, 8000 * ms}
	}
	first := grant("a", 10_000, 10_010)
	for name, c := range map[string]struct {
		second  TTLGrant
		excused []Interval
		want    string
		judged  int
	}{
		"after the TTL":                 {grant("a", 17_990, 18_010), nil, "", 1},
		"2 s early":                     {grant("a", 15_800, 15_810), nil, "two holders", 1},
		"concurrent":                    {grant("a", 9_990, 10_020), nil, "two holders", 1},
		"another key":                   {grant("b", 15_800, 15_810), nil, "", 0},
		"earlier, with a slow reply":    {grant("a", 1_000, 11_000), nil, "", 1},
		"early while clocks were wrong": {grant("a", 15_800, 15_810), []Interval{{12_000 * ms, 13_000 * ms}}, "", 0},
		"early after clocks were wrong": {grant("a", 15_800, 15_810), []Interval{{0, 9_000 * ms}}, "two holders", 1},
	} {
		t.Run(name, func(t *testing.T) {
			found, judged := TTLLocks([]TTLGrant{c.second, first}, c.excused)
			expectViolation(t, found, c.want)
			if judged != c.judged {
				t.Errorf("judged %d handovers, want %d", judged, c.judged)
			}
		})
	}
}
