package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// ranked is a group of three caught-up voters, each named like its zone. The leader is a.
type ranked struct {
	State
	Leadership
	conditions map[string]Condition
}

func newRanked() *ranked {
	r := &ranked{conditions: map[string]Condition{}}
	r.Leadership = Leadership{Group: 1, Self: "a", Goal: []string{"a", "b", "c"}, Condition: func(id string) Condition { return r.conditions[id] }}
	for _, id := range r.Goal {
		r.Nodes = append(r.Nodes, Node{ID: id, Zone: id, Status: Active})
		r.Leadership.Members = append(r.Leadership.Members, Member{ID: id, Voter: true, CaughtUp: true, Live: true})
	}
	return r
}

func (r *ranked) set(c Condition, ids ...string) {
	for _, id := range ids {
		r.conditions[id] = c
	}
}

func (r *ranked) lags(i int) { r.Leadership.Members[i].CaughtUp = false }

func (r *ranked) decision() string {
	h := r.Handover(&r.Leadership)
	if len(h.To) == 0 {
		return ""
	}
	return fmt.Sprintf("%s after %v, force %t: %s", strings.Join(h.To, " "), h.After, h.Force, h.Why)
}

func TestHandover(t *testing.T) {
	slow, slower, full := Condition{SlowDisk: true}, Condition{SlowerDisk: true}, Condition{DiskFull: true}
	stopping, returned := Condition{Stopping: true}, Condition{Returned: true}
	const forZone, forPartition = " after 2s, force false: leader-zones prefers another zone", " after 10s, force false: another node leads the only partition"
	const forSlow, forFull = " after 0s, force true: the node has a slow disk", " after 0s, force false: the node has a full disk"
	const forStop = " after 0s, force false: the node is stopping"
	follow := func(r *ranked) { r.Group, r.PartitionLeader = fsm.Meta, "c" }
	for name, c := range map[string]struct {
		change func(r *ranked)
		want   string
	}{
		"all are fit":               {func(*ranked) {}, ""},
		"slow":                      {func(r *ranked) { r.set(slow, "a") }, "b c" + forSlow},
		"slow, in another group":    {func(r *ranked) { r.set(slow, "a"); r.Group = 2 }, "c b" + forSlow},
		"slow during a snapshot":    {func(r *ranked) { r.set(slow, "a"); r.SendingSnapshot = true }, "b c" + forSlow},
		"slow, in the best zone":    {func(r *ranked) { r.set(slow, "a"); r.LeaderZones = []string{"a", "c"} }, "c b" + forSlow},
		"slow, needed for a quorum": {func(r *ranked) { r.set(slow, "a"); r.lags(1) }, ""},
		"slow, the others are full": {func(r *ranked) { r.set(slow, "a"); r.set(full, "b", "c") }, ""},
		"slow, another is draining": {func(r *ranked) { r.set(slow, "a"); r.Nodes[1].Status = Draining }, "c b" + forSlow},
		"slower":                    {func(r *ranked) { r.set(slower, "a", "b") }, "c after 2s, force false: the node's disk is slower than the others"},
		"slower, in the best zone":  {func(r *ranked) { r.set(slower, "a"); r.LeaderZones = []string{"a"} }, ""},
		"all are slower":            {func(r *ranked) { r.set(slower, "a", "b", "c") }, ""},
		"full":                      {func(r *ranked) { r.set(full, "a"); r.set(slow, "b") }, "c b" + forFull},
		"full and slow":             {func(r *ranked) { r.set(Condition{DiskFull: true, SlowDisk: true}, "a") }, "b c after 0s, force true: the node has a full disk"},
		"full and slow, but needed": {func(r *ranked) { r.set(Condition{DiskFull: true, SlowDisk: true}, "a"); r.lags(1) }, "c" + forFull},
		"full, another lags":        {func(r *ranked) { r.set(full, "a"); r.lags(1) }, "c" + forFull},
		"full, another is outgoing": {func(r *ranked) { r.set(full, "a"); r.Goal = r.Goal[:2] }, "b" + forFull},
		"all are full":              {func(r *ranked) { r.set(full, "a", "b", "c") }, ""},
		"draining":                  {func(r *ranked) { r.Nodes[0].Status = Leaving; r.set(slow, "b") }, "c after 0s, force false: the node is draining"},
		"stopping":                  {func(r *ranked) { r.set(stopping, "a"); r.set(returned, "b") }, "c b" + forStop},
		"stopping, another lags":    {func(r *ranked) { r.set(stopping, "a"); r.set(full, "c"); r.lags(1) }, "c b" + forStop},
		"just returned":             {func(r *ranked) { r.set(returned, "a") }, ""},
		"preferred zones":           {func(r *ranked) { r.LeaderZones = []string{"c", "b"} }, "c b" + forZone},
		"in the second zone":        {func(r *ranked) { r.LeaderZones = []string{"x", "c", "a"} }, "c" + forZone},
		"the zone has returned":     {func(r *ranked) { r.LeaderZones = []string{"c"}; r.set(returned, "c") }, ""},
		"the zone is slow":          {func(r *ranked) { r.LeaderZones = []string{"c"}; r.set(slow, "c") }, ""},
		"zones during a snapshot":   {func(r *ranked) { r.LeaderZones = []string{"c"}; r.SendingSnapshot = true }, ""},
		"meta follows":              {follow, "c" + forPartition},
		"meta follows at once":      {func(r *ranked) { follow(r); r.set(slow, "a") }, "c b" + forSlow},
		"meta keeps its zone":       {func(r *ranked) { follow(r); r.LeaderZones = []string{"a"} }, ""},
		"meta follows no slow disk": {func(r *ranked) { follow(r); r.set(Condition{SyncTime: 2 * SlowSync}, "a", "b", "c") }, ""},
		"meta follows only a voter": {func(r *ranked) { follow(r); r.Leadership.Members[2].Voter = false }, ""},
		"only meta follows":         {func(r *ranked) { follow(r); r.Group = 1 }, ""},
	} {
		r := newRanked()
		c.change(r)
		expect(t, name, r.decision(), c.want)
	}
}

func TestLeaderZones(t *testing.T) {
	for _, text := range []string{",", "a,", "a,,b", "a, a", strings.Repeat("x", MaxTextBytes+1), "a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q"} {
		if zones, err := ParseLeaderZones(text); err == nil {
			t.Errorf("%.40q was accepted as %q", text, zones)
		}
	}
	s := still(t, 3, 1, 3).s.Clone()
	s.Version = op.V5
	for text, want := range map[string][]string{"": nil, " east , west": {"east", "west"}} {
		var err error
		s.LeaderZones, err = ParseLeaderZones(text)
		if err != nil {
			t.Fatal(err)
		}
		encoded := s.Encode()
		got, err := Decode(encoded)
		if err != nil || !slices.Equal(got.LeaderZones, want) || (encoded[0] == stateFormatV2) != (want == nil) {
			t.Errorf("%q was stored in format %d and read as %+v, %v", text, encoded[0], got, err)
		}
	}
	s.Version, s.LeaderZones = op.V4, []string{"east"}
	if s.Validate() == nil {
		t.Error("cluster version 4 accepts leader zones")
	}
}
