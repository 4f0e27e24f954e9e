package raftgroup

import (
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// recordingMachine keeps its batches, and returns missing fewer results than entries.
type recordingMachine struct {
	memoryMachine
	batches [][]Entry
	missing int
}

func (m *recordingMachine) Apply(entries []Entry) ([]any, error) {
	m.batches = append(m.batches, slices.Clone(entries))
	return make([]any, len(entries)-m.missing), nil
}

// newAdapter returns the adapter of a group without Raft, which has a snapshot at index 5 with one member.
func newAdapter(t *testing.T, m StateMachine) *fsmAdapter {
	s := openStore(t, 5)
	g := &Group{cfg: GroupConfig{Machine: m}, voters: s.log.voters, failed: make(chan struct{})}
	g.store.log, g.store.snapshots = s.log, s.snapshots
	a := &fsmAdapter{group: g}
	a.loadSnapshotMeta()
	return a
}

// The state machine gets only commands, each with the members at its index.
func TestEntriesCarryTheirMembers(t *testing.T) {
	m := &recordingMachine{}
	a := newAdapter(t, m)
	a.ApplyBatch([]*raft.Log{entries(6, 6)[0], configurationEntry(7, 3, "a", "b"), {Index: 8, Type: raft.LogBarrier}, entries(9, 9)[0]})
	a.ApplyBatch([]*raft.Log{configurationEntry(10, 3, "a", "b", "c")})
	if len(m.batches) != 1 || len(m.batches[0]) != 2 || len(m.batches[0][0].Members) != 1 || len(m.batches[0][1].Members) != 2 {
		t.Errorf("the batches are %+v", m.batches)
	}
	if v := a.group.voters.load(); v == nil || len(v.others) != 2 || a.group.store.progress.index.Load() != 10 {
		t.Errorf("the voters are %+v at index %d", v, a.group.store.progress.index.Load())
	}
}

// After a fatal error nothing counts as applied, and waiters keep getting that error.
func TestMissingResultIsFatal(t *testing.T) {
	a := newAdapter(t, &recordingMachine{missing: 1})
	_, failed := a.ApplyBatch(entries(6, 7))[0].(failedResult)
	a.group.store.progress.stop(ErrClosed)
	if err := a.group.store.progress.wait(t.Context(), 6); !failed || !errors.Is(err, ErrFailed) {
		t.Errorf("the entry has failed: %t; its waiter gets %v", failed, err)
	}
}
