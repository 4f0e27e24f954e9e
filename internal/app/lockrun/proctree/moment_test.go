package proctree

import "testing"

func TestStartedAfter(t *testing.T) {
	m := Moment{Ticks: 500, LastPID: 32000}
	for name, x := range map[string]struct {
		r    descendant
		want bool
	}{
		"last PID":               {descendant{began: 501, pid: 32000}, false},
		"next PID":               {descendant{began: 500, pid: 32001}, true},
		"PIDs just wrapped":      {descendant{began: 501, pid: 300}, true},
		"previous round of PIDs": {descendant{began: 100, pid: 32001}, false},
		"next round of PIDs":     {descendant{began: 900, pid: 31999}, true},
	} {
		if x.r.startedAfter(m) != x.want || x.r.startedBefore(m) == x.want {
			t.Errorf("%s: want after %t and before %t", name, x.want, !x.want)
		}
		if x.r.startedAfter(Moment{}) || x.r.startedBefore(Moment{}) {
			t.Errorf("%s: the process is ordered against an unknown moment", name)
		}
	}
}
