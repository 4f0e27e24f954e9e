package nodestatus

import (
	"reflect"
	"testing"

	"kahuna/internal/net/rpc/rpctest"
)

func TestSummaryWireFormat(t *testing.T) {
	rpctest.Golden(t, summaryResponse{version: version{300, 5}}, "ac02 05 00 00 00 00")
	rpctest.Golden(t, summaryResponse{
		version: version{300, 5}, full: true, silent: []string{"c"},
		changed: []Group{
			{ID: 7, Leader: "a", Term: 3, Bytes: 9, OpsPerSec: 4, Voters: []Voter{{"a", true, true, false, 0}, {"b", true, false, false, 8}}},
			{ID: 8},
		},
	}, "ac02 05 01 010163 03 0161 0162 00 02 0700030904 02 000600 010408 0802000000 00")
}

// A receiver has the source's groups after each response, and gets only those that changed.
func TestSummaryCarriesChanges(t *testing.T) {
	one, two := Group{ID: 1, Leader: "a", Term: 1, OpsPerSec: 1000}, Group{ID: 2, Leader: "b", Term: 1}
	busier, elected := one, Group{ID: 2, Leader: "c", Term: 2}
	busier.OpsPerSec += 50
	var source summarySource
	summary := &Summary{}
	for _, step := range []struct {
		name        string
		incarnation uint64
		groups      []Group
		sent        int
		want        map[uint32]Group
	}{
		{"first fetch", 1, []Group{one, two}, 2, map[uint32]Group{1: one, 2: two}},
		{"small change of load", 1, []Group{busier, two}, 0, map[uint32]Group{1: one, 2: two}},
		{"election", 1, []Group{one, elected}, 1, map[uint32]Group{1: one, 2: elected}},
		{"restart of the source", 2, []Group{one, elected}, 2, map[uint32]Group{1: one, 2: elected}},
		{"merge", 2, []Group{one}, 1, map[uint32]Group{1: one}},
		{"split", 2, []Group{one, {ID: 3}}, 1, map[uint32]Group{1: one, 3: {ID: 3}}},
	} {
		source.update(step.groups)
		resp := source.since(summary.version, step.incarnation)
		summary = summary.apply(&resp)
		if len(resp.changed) != step.sent || !reflect.DeepEqual(summary.Groups, step.want) {
			t.Errorf("%s: %d groups were sent and the receiver has %v; want %d and %v", step.name, len(resp.changed), summary.Groups, step.sent, step.want)
		}
	}
}
