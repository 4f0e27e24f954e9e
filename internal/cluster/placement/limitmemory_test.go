package placement

import (
	"testing"
	"time"
)

func TestLimitMemory(t *testing.T) {
	const usual = 15 * time.Minute
	var m LimitMemory
	var now time.Duration
	lasted := LimitAfter
	counts := func(backlogPct uint64, at, mergeAfter time.Duration) bool {
		w := &Workload{Pressure: Pressure{BacklogPct: backlogPct, Lasted: lasted, LimitOpsPerSec: 500}}
		m.Filter(map[string]*Workload{"n1": w, "n2": {}}, at, mergeAfter)
		return w.Pressure.LimitOpsPerSec > 0
	}
	for _, step := range []struct {
		name string
		// pause is the time since the last limit was forgotten.
		pause, mergeAfter, want time.Duration
	}{
		{"the first saturation", 0, usual, 30 * time.Minute},
		{"before a merge was possible", -1, usual, 30 * time.Minute},
		{"a return", 0, usual, 4 * time.Hour},
		{"a late return", limitRecurrence, usual, 24 * time.Hour},
		{"a third return", time.Hour, usual, 24 * time.Hour},
		{"too late for a return", limitRecurrence + 1, usual, 30 * time.Minute},
		{"early merges", limitRecurrence + 1, time.Second, 90 * time.Second},
	} {
		now += step.pause
		counts(90, now, step.mergeAfter)
		now += step.want
		if before, after := counts(0, now-1, step.mergeAfter), counts(0, now, step.mergeAfter); !before || after {
			t.Errorf("%s: the limit counts just before %v: %v, and then: %v", step.name, step.want, before, after)
		}
	}
	lasted--
	if counts(90, now, usual) {
		t.Error("a short burst has revived a limit")
	}
	m = LimitMemory{}
	if !counts(0, now, usual) || counts(0, now+2*usual, usual) {
		t.Error("a new meta leader does not take a limit as new")
	}
}
