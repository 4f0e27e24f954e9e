package nodestatus

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

func randomReport(rnd *rand.Rand, id uint32) placement.ReplicaReport {
	r := placement.ReplicaReport{Range: id, Term: rnd.Uint64N(9), Applied: rnd.Uint64N(9), Empty: rnd.IntN(2) == 0}
	for i := range rnd.IntN(4) {
		node := fmt.Sprint("node", i)
		r.Members = append(r.Members, placement.Member{ID: node, Voter: rnd.IntN(2) == 0,
			CaughtUp: rnd.IntN(2) == 0, Live: rnd.IntN(2) == 0})
	}
	if r.Leads = rnd.IntN(2) == 0; r.Leads && rnd.IntN(2) == 0 {
		r.Measured, r.Bytes, r.OpsPerSec = time.Minute, rnd.Uint64N(1<<40), rnd.Uint64N(1<<20)
		r.HalfLoad = op.Position{Slot: uint16(rnd.IntN(op.Slots)), Name: []byte("n")}
	}
	return r
}

func encode(resp statusResponse) []byte { return codec.Append(nil, &resp) }

// receive decodes a response and applies it to s.
func receive(s *peerStatus, body []byte, now time.Duration) error {
	resp, err := codec.Decode[statusResponse](body)
	if err != nil {
		return err
	}
	s.apply(&resp, now)
	return nil
}

func inOrder(r placement.NodeReport) placement.NodeReport {
	slices.SortFunc(r.Replicas, func(a, b placement.ReplicaReport) int { return int(a.Range) - int(b.Range) })
	for i := range r.Replicas {
		r.Replicas[i].Measured = r.Replicas[i].Measured.Round(time.Second)
	}
	return r
}

// Two pollers converge on a node's status although responses are lost or reordered and the node
// restarts.
func TestCacheConverges(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	now := time.Hour
	local := &localStatus{incarnation: 1, replicas: map[uint32]*localReplica{}}
	pollers := []*peerStatus{newPeerStatus(), newPeerStatus()}
	var late [2][]byte
	for round := range 3000 {
		for range rnd.IntN(4) {
			id := rnd.Uint32N(20)
			if old := local.replicas[id]; old != nil && !old.gone && rnd.IntN(3) == 0 {
				local.seq++
				old.gone, old.seq = true, local.seq
			} else {
				local.update(randomReport(rnd, id), now)
			}
		}
		if rnd.IntN(100) == 0 {
			local = &localStatus{incarnation: local.incarnation + 1, replicas: map[uint32]*localReplica{}, seq: rnd.Uint64N(3)}
		}
		for i, s := range pollers {
			answer := encode(local.since(s.version(), now))
			if late[i] != nil && rnd.IntN(2) == 0 {
				if err := receive(s, late[i], now); err != nil {
					t.Fatal(err)
				}
				late[i] = nil
			}
			if rnd.IntN(4) == 0 {
				late[i] = answer
				continue
			}
			if err := receive(s, answer, now); err != nil {
				t.Fatal(err)
			}
			if err := receive(s, encode(local.since(s.version(), now)), now); err != nil {
				t.Fatal(err)
			}
			got, want := inOrder(s.report(now)), inOrder(local.report(now))
			want.OpsPerSec = got.OpsPerSec
			if len(got.Replicas)+len(want.Replicas) > 0 && !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d: got %+v, want %+v", round, got, want)
			}
		}
	}
}

// A response omits unchanged replicas, and a full response of a busy node is small.
func TestResponseIsCompact(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	local := &localStatus{incarnation: 1 << 60, replicas: map[uint32]*localReplica{}}
	for id := range uint32(1000) {
		local.update(randomReport(rnd, id), time.Hour)
	}
	s := newPeerStatus()
	whole := encode(local.since(s.version(), time.Hour))
	if err := receive(s, whole, time.Hour); err != nil || len(whole) > 40_000 {
		t.Errorf("%d bytes, %v", len(whole), err)
	}
	if again := encode(local.since(s.version(), time.Hour)); len(again) > 40 {
		t.Errorf("a response without changes has %d bytes", len(again))
	}
	same := *s.replica(7)
	local.update(same, time.Hour)
	if again := encode(local.since(s.version(), time.Hour)); len(again) > 40 {
		t.Errorf("a response without changes has %d bytes", len(again))
	}
}

func TestTruncatedResponse(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	local := &localStatus{incarnation: 1, replicas: map[uint32]*localReplica{}}
	for id := range uint32(10) {
		local.update(randomReport(rnd, id), time.Hour)
	}
	answer := encode(local.since(version{}, time.Hour))
	for i := range answer {
		if s := newPeerStatus(); receive(s, answer[:i], time.Hour) == nil || len(s.replicas) > 0 {
			t.Errorf("a response truncated to %d bytes was accepted", i)
		}
	}
}

// A member that lost its state still reports its applied index, but must not be promoted before it
// has a snapshot.
func TestUninitializedMemberIsNotCaughtUp(t *testing.T) {
	n := &Monitor{cfg: Config{NodeID: "self", Clock: clock.Real()}}
	for _, empty := range []bool{false, true} {
		what := newPeerStatus()
		what.replicas[0] = timedReport{Applied: 9, Empty: empty}
		n.cache.put("other", what, n.cfg.Clock.Mono())
		members := n.membersOf(0, 9, &raftgroup.Status{Commit: 9, Peers: []raftgroup.Peer{{ID: "other"}}})
		if members[0].CaughtUp == empty {
			t.Errorf("empty %v, caught up %v", empty, members[0].CaughtUp)
		}
	}
}
