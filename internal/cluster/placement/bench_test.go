package placement

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// balanced returns the state of a healthy cluster of 100 nodes, and the nodes' reports.
func balanced(b *testing.B, partitions int) (*State, Reports) {
	nodes := make([]Node, 100)
	for i := range nodes {
		host := fmt.Sprint("10.0.0.", i+1)
		nodes[i] = Node{ID: fmt.Sprintf("%040x", i), Name: fmt.Sprint("kahuna-", i), Zone: fmt.Sprint("zone-", i%5),
			PeerAddr: host + ":6381", ClientAddr: host + ":6379", ClusterAddr: host + ":6380"}
	}
	s, err := newSpread(fmt.Sprintf("%040x", 0), nodes, partitions, 3)
	if err != nil {
		b.Fatal(err)
	}
	reports, leads := Reports{}, map[string]int{}
	report := func(id uint32, voters []string) {
		leader := voters[0]
		var members []Member
		for _, node := range voters {
			members = append(members, Member{ID: node, Voter: true, Live: true, CaughtUp: true})
			if leads[node] < leads[leader] {
				leader = node
			}
		}
		leads[leader]++
		for _, node := range voters {
			r := reports[node]
			r.Replicas = append(r.Replicas, ReplicaReport{Range: id, Leads: node == leader, Term: 1, Applied: 1, Members: members})
			reports[node] = r
		}
	}
	for _, r := range s.Ranges {
		report(r.ID, r.Replicas)
	}
	report(fsm.Meta, s.MetaVoters)
	return s, reports
}

// BenchmarkState measures what the meta leader does each second (plan) and for each change
// (change), and what every node does for each change (decode).
func BenchmarkState(b *testing.B) {
	for _, partitions := range []int{100, 1000, 10_000} {
		s, reports := balanced(b, partitions)
		encoded, now := s.Encode(), op.FromUnixMilli(1<<41)
		b.Run(fmt.Sprintf("partitions=%d/plan", partitions), func(b *testing.B) {
			for b.Loop() {
				Plan(s, reports, now, DefaultLimits())
			}
		})
		b.Run(fmt.Sprintf("partitions=%d/change", partitions), func(b *testing.B) {
			move := []Decision{{Kind: SetReplicas, Range: 1, From: s.Ranges[0].Replicas[0], To: s.Nodes[50].ID}}
			for b.Loop() {
				next, err := Apply(s, move, now)
				if err != nil {
					b.Fatal(err)
				}
				next.Encode()
			}
			b.ReportMetric(float64(len(encoded)), "state-bytes")
		})
		b.Run(fmt.Sprintf("partitions=%d/decode", partitions), func(b *testing.B) {
			for b.Loop() {
				if _, err := Decode(encoded); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
