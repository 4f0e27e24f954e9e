package commands

import (
	"context"
	"fmt"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/op"
)

// fakeCluster has three nodes. The first is the local one and leads the lower half of the slots;
// the second leads the rest. It also implements Operators and records the calls.
type fakeCluster struct {
	state       *placement.State
	unreachable string // an unreachable node
	unknown     bool   // the leader of the upper half is unknown
	leaderWaits int
	calls       []string

	backend      command.Backend // for ReadReplicas
	replicaReads int             // operations passed to ReadReplicas
	behind       bool            // replicas are too stale
}

// fakeID is the node ID that the fake backend reports.
const fakeID = "0123456789012345678901234567890123456789"

func newFakeCluster() *fakeCluster {
	s := &placement.State{ClusterID: "c1", Replication: 2, NextID: 3, MetaVoters: []string{fakeID}}
	for i, id := range []string{fakeID, "2222222222222222222222222222222222222222", "3333333333333333333333333333333333333333", "4444444444444444444444444444444444444444"} {
		s.Nodes = append(s.Nodes, placement.Node{ID: id, Name: fmt.Sprint("n", i+1), PeerAddr: fmt.Sprintf("10.0.0.%d:6381", i+1),
			ClientAddr: fmt.Sprintf("10.0.0.%d:6379", i+1), ClusterAddr: fmt.Sprintf("10.0.0.%d:6380", i+1), Status: placement.Active})
	}
	s.Nodes[3].Status, s.Nodes[3].Departed = placement.Left, 1
	half := op.Position{Slot: op.Slots / 2}
	s.Ranges = []placement.Range{{ID: 1, Epoch: 1, To: half, Replicas: []string{s.Nodes[0].ID, s.Nodes[1].ID}},
		{ID: 2, Epoch: 1, From: half, Replicas: []string{s.Nodes[1].ID, s.Nodes[2].ID}}}
	return &fakeCluster{state: s}
}

func (f *fakeCluster) Redirect(slot uint16) string {
	if slot < op.Slots/2 || f.unknown {
		return ""
	}
	return f.state.Nodes[1].ClusterAddr
}

// Follows reports replicas for the first three quarters of the slots.
func (f *fakeCluster) Follows(slot uint16) bool { return slot < op.Slots/4*3 }

func (f *fakeCluster) ReplicaState(id uint32) router.ReplicaState {
	return router.ReplicaState{Leads: id == 1}
}

func (f *fakeCluster) Staleness() time.Duration { return 5 * time.Second }

// ReadReplicas counts the operations and runs them on the fake backend.
func (f *fakeCluster) ReadReplicas(ctx context.Context, _ *router.ReplicaSession, ops []op.Op, whole bool) ([]op.Outcome, bool) {
	if whole && f.behind {
		return nil, false
	}
	f.replicaReads += len(ops)
	return f.backend.Do(ctx, ops), true
}

func (f *fakeCluster) AwaitLeaders() { f.leaderWaits++ }

func (f *fakeCluster) Topology() operator.Topology {
	return operator.Topology{Nodes: f.state.Nodes[:3], Epoch: 7,
		Slots: []operator.SlotRange{{From: 0, To: op.Slots/2 - 1, Node: 0, Led: true}, {From: op.Slots / 2, To: op.Slots - 1, Node: 1, Led: !f.unknown, Replicas: []int{2}}}}
}

func (f *fakeCluster) Overview(context.Context) (*operator.Overview, error) {
	all := &operator.Overview{State: f.state, Version: 7, Reports: placement.Reports{}}
	for _, r := range append([]placement.Range{{ID: 0, Replicas: f.state.MetaVoters}}, f.state.Ranges...) {
		var members []placement.Member
		for _, id := range r.Replicas {
			members = append(members, placement.Member{ID: id, Voter: true, Live: id != f.unreachable, CaughtUp: id != f.unreachable})
		}
		for i, id := range r.Replicas {
			report := all.Reports[id]
			report.Replicas = append(report.Replicas, placement.ReplicaReport{Range: r.ID, Leads: i == 0, Term: 3, Applied: 40 + uint64(r.ID), Members: members})
			all.Reports[id] = report
		}
	}
	delete(all.Reports, f.unreachable)
	return all, nil
}

func (f *fakeCluster) record(format string, args ...any) error {
	f.calls = append(f.calls, fmt.Sprintf(format, args...))
	if len(f.calls) > 0 && f.unreachable != "" {
		return fmt.Errorf("%w: it does not answer", operator.ErrRefused)
	}
	return nil
}

func (f *fakeCluster) Drain(_ context.Context, node string, off bool) error {
	return f.record("drain %s %v", node, off)
}

func (f *fakeCluster) Finalize(context.Context) error { return f.record("finalize") }

func (f *fakeCluster) Builds(_ context.Context, o *operator.Overview) map[string]upgrade.Build {
	return map[string]upgrade.Build{o.State.Nodes[0].ID: {Name: "v2.0.0", MaxVersion: op.V2}}
}

func (f *fakeCluster) Leave(_ context.Context, node string) error { return f.record("leave %s", node) }

func (f *fakeCluster) Lead(_ context.Context, partition uint32, node string) error {
	return f.record("lead %d %s", partition, node)
}

func (f *fakeCluster) Split(_ context.Context, partition uint32, at *op.Position) (uint32, error) {
	where := "the middle"
	if at != nil {
		where = fmt.Sprint("slot ", at.Slot)
		if len(at.Name) > 0 {
			where += fmt.Sprintf(" %q", at.Name)
		}
	}
	return 9, f.record("split %d %s", partition, where)
}

func (f *fakeCluster) Save(context.Context) error { return f.record("save") }

func (f *fakeCluster) Merge(_ context.Context, partition, neighbour uint32) (uint32, error) {
	return 9, f.record("merge %d %d", partition, neighbour)
}

func (f *fakeCluster) Check(_ context.Context, partitions ...uint32) ([]consistency.Report, error) {
	replicas := []consistency.Replica{{Node: "a", Digest: "01"}, {Node: "b", Error: "the node is unreachable"}}
	return []consistency.Report{{Partition: 1, Index: 7, Status: consistency.Incomplete, Detail: "no checksum from b", Replicas: replicas}},
		f.record("check %v", partitions)
}

func (f *fakeCluster) SetReplication(_ context.Context, partition uint32, replicas int) error {
	return f.record("replicas %d %d", partition, replicas)
}

func (f *fakeCluster) Move(_ context.Context, partition uint32, from, to string) error {
	return f.record("move %d %s %s", partition, from, to)
}
