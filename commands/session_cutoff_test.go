package commands

import (
	"context"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/sentinel"
)

func TestCutOffNodeReturnsNoSlotMap(t *testing.T) {
	r := newFixture(command.Limits{})
	for _, cutOff := range []bool{true, false} {
		r.SetCutOff(cutOff)
		c := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
		if got := c.do(t, "CLUSTER SLOTS"); strings.HasPrefix(got, "-CLUSTERDOWN") != cutOff {
			t.Errorf("cut off: %v; the reply is %q", cutOff, got)
		}
	}
}

func TestOnlyAMinorityOfSentinelsIsDown(t *testing.T) {
	await := func(context.Context) *sentinel.Record {
		return &sentinel.Record{Nodes: map[string]sentinel.Addresses{"a": {}, "b": {}, "c": {}}}
	}
	for unreachable, want := range map[string]int{"b": 1, "bc": 0} {
		s := NewSentinel(newFixture(command.Limits{}).Handler, "a", await, func(id string) bool { return strings.Contains(unreachable, id) })
		c := &client{s: s.Open(command.Conn{ID: 1})}
		if got := c.do(t, "SENTINEL SENTINELS kahuna"); strings.Count(got, "s_down") != want {
			t.Errorf("without %s, the reply is %q", unreachable, got)
		}
	}
}
