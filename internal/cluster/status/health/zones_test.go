package health

import (
	"slices"
	"strings"
	"testing"

	"kahuna/internal/cluster/status/nodestatus"
)

// zonedView returns a cluster in which each character of zones is the zone of a node, or a space for none. The first
// factor nodes vote in all groups.
func zonedView(t *testing.T, zones string, factor int) *view {
	v := healthyView(t, len(zones))
	for i := range v.state.Nodes {
		v.state.Nodes[i].Zone = strings.TrimSpace(zones[i : i+1])
	}
	voters := v.state.Members()[:factor]
	v.state.Replication, v.state.MetaVoters = factor, voters
	for i := range v.state.Ranges {
		v.state.Ranges[i].Replicas = voters
	}
	for i := range v.groups {
		v.groups[i].Voters = nil
		for _, id := range voters {
			v.groups[i].Voters = append(v.groups[i].Voters, nodestatus.Voter{Node: id, Reachable: true, CaughtUp: true})
		}
	}
	return v
}

func TestZoneTolerance(t *testing.T) {
	const anyZone, dependsOnA = "1 node or any one zone may be lost", "1 node may be lost; the cluster depends on zone a"
	const recoverable = " may be lost; after the loss of a zone, kahuna recover loses nothing"
	for _, c := range []struct {
		zones         string
		factor        int
		change        func(v *view)
		want, warning string
	}{
		{"   ", 3, nil, "1 node may be lost", ""},
		{"aaa", 3, nil, "1 node may be lost", ""},
		{"abc", 3, nil, anyZone, ""},
		{"abA", 3, nil, anyZone, "zones A and a count as two"},
		{"abcaa", 3, nil, anyZone, ""},
		{"abcab", 3, nil, anyZone, "run CONFIG SET replication-factor 5"},
		{"abc", 3, func(v *view) { v.stop("n3") }, "0 nodes may be lost; the cluster depends on zones a, b", ""},
		{"abc", 3, func(v *view) { v.groups[0].Voters[2].Node = "n1" }, dependsOnA, "stops without zone a until the votes have moved"},
		{"abc", 3, func(v *view) { v.groups[1] = nodestatus.Group{ID: 1} }, "0 nodes may be lost", ""},
		{"abc", 3, func(v *view) { v.state.LeaderZones = []string{"a", "x"} }, anyZone, "no active node is in zone x of leader-zones"},
		{"aabc", 4, nil, dependsOnA, "replication-factor 4 puts too many replicas there"},
		{"ab ", 3, nil, "1 node may be lost; the cluster depends on zones a, b", "set zone on n3"},
		{"aab", 3, nil, dependsOnA, ""},
		{"aabb", 4, nil, "1 node" + recoverable, ""},
		{"aabba", 4, nil, "1 node" + recoverable, ""},
		{"aabb", 4, func(v *view) { v.stop("n4") }, "0 nodes" + recoverable, ""},
		{"aaabb", 4, nil, dependsOnA, "can lose acknowledged writes; wait until"},
		{"aaab", 4, nil, dependsOnA, "can lose acknowledged writes; run 2 nodes in each zone"},
	} {
		v := zonedView(t, c.zones, c.factor)
		if c.change != nil {
			c.change(v)
		}
		r := v.evaluate()
		warned := slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, c.warning) })
		if r.Tolerance() != c.want || warned != (c.warning != "") {
			t.Errorf("%q with factor %d: %s; the warnings are %q", c.zones, c.factor, r.Tolerance(), r.Warnings)
		}
	}
}
