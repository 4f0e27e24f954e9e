package report

import (
	"strings"
	"testing"
)

func TestFleetTablesShowRatiosAndLateLosses(t *testing.T) {
	kahuna, etcd := &Cell{System: "kahuna", ID: FleetIdle}, &Cell{System: "etcd", ID: FleetIdle}
	good := Round{Metrics: Metrics{Operations: 1, NodesCPUPercent: 30}}
	kahuna.Add(good)
	kahuna.Add(good)
	kahuna.Add(Round{Metrics: Metrics{LostSessions: 7}, Failure: "lost"})
	etcd.Add(Round{Metrics: Metrics{Operations: 1, NodesCPUPercent: 20}})
	freeze := &Cell{System: "baseline", ID: "freeze"}
	freeze.Add(Round{Metrics: Metrics{LostSessions: 1000, LostLeaderships: 50, InstanceErrors: 3, NewConnections: 2.5}, Failure: "lost"})
	var b strings.Builder
	writeFleet(&b, &Report{Cells: []*Cell{kahuna, etcd, freeze, {System: "kahuna", ID: "cpu"}}})
	for _, want := range []string{
		"| Idle fleet | Kahuna FAILED | etcd |",
		"| 30.0 (1.50) | 20.0 |",
		"| Lost sessions | 7 | 0 |",
		"| `freeze` | Baseline FAILED | 1,000 | 50 | 3 | 2.50 |",
		"| `cpu` | Kahuna FAILED | - | - | - | - |",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the tables lack %q:\n%s", want, &b)
		}
	}
}
