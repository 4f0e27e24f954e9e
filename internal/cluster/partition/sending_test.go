package partition

import (
	"testing"
	"time"
)

func TestEntriesThatWaitForTheLink(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		fastest, took, sync time.Duration
		bytes               int
		want                bool
	}{
		"a saturated link":       {ms, 90 * ms, ms, 20 << 10, true},
		"the same at a distance": {80 * ms, 300 * ms, ms, 20 << 10, true},
		"a small entry":          {ms, 90 * ms, ms, 100, false},
		"a busy scheduler":       {ms, 30 * ms, ms, 20 << 10, false},
		"a distant quorum":       {80 * ms, 150 * ms, ms, 20 << 10, false},
		"disks that have slowed": {ms, 400 * ms, 100 * ms, 20 << 10, false},
	} {
		var c commitTimer
		c.waitedForLink(10, time.Second, 0)
		c.waitedForLink(10, test.fastest, 0)
		if got := c.waitedForLink(test.bytes, test.took, test.sync); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestConcurrentWaitsCountOnce(t *testing.T) {
	var m SendingMeter
	m.add(10, 20)
	m.add(12, 21)
	m.add(30, 35)
	if m.Total() != 16 {
		t.Errorf("the total is %d, want 16", m.Total())
	}
}
