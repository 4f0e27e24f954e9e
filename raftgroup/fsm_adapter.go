package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/hashicorp/raft"
)

// fsmAdapter presents a StateMachine to Raft as a raft.BatchingFSM. Raft's FSM goroutine calls all
// of its methods.
//
// After a fatal error the adapter returns at once and changes nothing. If it blocked instead, Raft
// could not be shut down.
type fsmAdapter struct {
	group    *Group
	instance *instance
	// last is the index of the last delivered entry, or of the snapshot that Raft started from.
	last uint64
	// members is the group's configuration at index last.
	members []Peer
	// entries is a buffer that is reused for each batch.
	entries []Entry
	// resultPos holds the position of each entry's result in the batch.
	resultPos []int
}

// loadSnapshotMeta positions the adapter at the current snapshot.
func (a *fsmAdapter) loadSnapshotMeta() {
	if m := a.group.store.snapshots.current.Load(); m != nil {
		a.last, a.members = m.index, peersOf(m.configuration)
	}
}

// errRestarting makes Raft reject a snapshot that was in fact installed, so that the replica
// restarts from its on-disk state.
var errRestarting = errors.New("snapshot installed; restarting the replica")

func (a *fsmAdapter) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries. After a restart Raft redelivers entries that the state
// machine already has. They are skipped; no caller waits for their results.
func (a *fsmAdapter) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	if err := a.group.failure(); err != nil {
		return failAll(results, err)
	}
	a.group.store.log.backlog.beginBatch()
	defer a.group.store.log.backlog.endBatch(logs[len(logs)-1].Index)
	a.selectEntries(logs)
	if err := a.apply(results); err != nil {
		a.group.fail(err)
		return failAll(results, a.group.failure())
	}
	a.last = logs[len(logs)-1].Index
	a.group.store.progress.advance(a.last)
	return results
}

func failAll(results []any, err error) []any {
	for i := range results {
		results[i] = failedResult{err}
	}
	return results
}

func (a *fsmAdapter) selectEntries(logs []*raft.Log) {
	applied := a.group.cfg.Machine.Applied()
	a.entries, a.resultPos = a.entries[:0], a.resultPos[:0]
	for i, l := range logs {
		switch {
		case l.Type == raft.LogConfiguration:
			a.group.voters.entry(l)
			a.members = peersOf(raft.DecodeConfiguration(l.Data))
		case l.Type == raft.LogCommand && l.Index > applied:
			a.entries = append(a.entries, Entry{Index: l.Index, Term: l.Term, Data: l.Data, Members: a.members})
			a.resultPos = append(a.resultPos, i)
		}
	}
}

func (a *fsmAdapter) apply(results []any) error {
	if len(a.entries) == 0 {
		return nil
	}
	defer clear(a.entries)
	var out []any
	err := catchPanic(func() (err error) {
		out, err = a.group.cfg.Machine.Apply(a.entries)
		return err
	})
	if err == nil && len(out) != len(a.entries) {
		err = fmt.Errorf("state machine returned %d results for %d entries", len(out), len(a.entries))
	}
	if err != nil {
		return fmt.Errorf("applying entries %d to %d: %w", a.entries[0].Index, a.entries[len(a.entries)-1].Index, err)
	}
	for i, at := range a.resultPos {
		results[at] = out[i]
	}
	return nil
}

// catchPanic calls f and turns a panic into an error.
func catchPanic(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return f()
}

// StoreConfiguration exists so that Raft counts configuration entries as applied. Without it an
// idle group could not be compacted after a membership change. The entries themselves arrive
// through ApplyBatch.
func (a *fsmAdapter) StoreConfiguration(uint64, raft.Configuration) {}

// Snapshot captures no data, only the index that must be durable before the metadata is written.
func (a *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	if err := a.group.failure(); err != nil {
		return nil, err
	}
	return &machineSnapshot{group: a.group, required: a.group.cfg.Machine.Applied()}, nil
}

// machineSnapshot is a snapshot that consists of metadata only.
type machineSnapshot struct {
	group *Group
	// required is the index of the last command at or below the snapshot's index.
	required uint64
}

// Persist makes the state durable and then writes the snapshot metadata.
func (s *machineSnapshot) Persist(to raft.SnapshotSink) error {
	durable, err := s.group.durable()
	if err != nil {
		return err
	}
	if durable < s.required {
		return fmt.Errorf("%w: state is durable up to index %d, need %d", ErrNothingToCompact, durable, s.required)
	}
	return to.(*sink).saveMeta(durable)
}

func (s *machineSnapshot) Release() {}

// Restore replaces the state with the spool that was just completed. A snapshot older than the
// state is a fatal error. It can arrive only if hasSnapshot failed to filter it out.
func (a *fsmAdapter) Restore(io.ReadCloser) error {
	if err := a.group.failure(); err != nil {
		return err
	}
	again, err := a.group.replaceState(a.instance.transport.ctx, a.last)
	if err != nil {
		a.group.fail(err)
		return err
	}
	a.loadSnapshotMeta()
	if again {
		// Until it restarts, Raft would acknowledge entries that were just dropped.
		a.instance.transport.disconnect()
		a.instance.requestRestart()
		return errRestarting
	}
	return nil
}
