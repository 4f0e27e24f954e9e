package nodestatus

import (
	"testing"
	"time"
)

func TestPenaltyGrowsWithEachFailure(t *testing.T) {
	var p penalty
	now := time.Hour
	for _, want := range []time.Duration{30, 60, 120, 240, 480, 960, 960} {
		want *= time.Second
		p.impose(now, stalled)
		now += time.Second
		if got := p.impose(now, deposed); got != want { // The same fault ends another leadership.
			t.Fatalf("the penalty is %v, want %v", got, want)
		}
		now += want
		if before, after := p.read(now-1), p.read(now); before != stalled || after != noFailure {
			t.Fatalf("around the end of a penalty of %v, the failures are %v and %v", want, before, after)
		}
	}
	if got := p.impose(now+penaltyMemory, deposed); got != penaltyMin || p.read(now+penaltyMemory) != deposed {
		t.Errorf("after a long time without a failure, the penalty is %v", got)
	}
}
