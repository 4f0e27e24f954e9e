package router

import (
	"context"
	"slices"
	"sync"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A partition can be merged away while a sender does not know the outcome of a write. The sender then
// resends the write to the partition's last members, which answer from their copies of its deduplication
// table. The write stays uncertain only if none of them has the copy, as after a restart.

// mergesKept is the number of merged partitions for which a node keeps the members, and the number for
// which it keeps the table. A sender needs them for one request timeout.
const mergesKept = 32

// formerPartition is a partition that is no longer in the range map.
type formerPartition struct {
	id      uint32
	members []string
}

// rememberFormer records the partitions of the previous range map that r lacks.
func (r *Routes) rememberFormer(previous *Routes) {
	former := slices.Clip(previous.former)
	for i := range previous.State.Ranges {
		if p := &previous.State.Ranges[i]; r.ByID[p.ID] == nil {
			former = append(former, formerPartition{p.ID, p.Replicas})
		}
	}
	r.former = former[max(0, len(former)-mergesKept):]
}

// lastMembers is like Members, but also knows the partitions that were recently merged away.
func (r *Routes) lastMembers(id uint32) []string {
	if members := r.Members(id); members != nil {
		return members
	}
	for _, p := range slices.Backward(r.former) {
		if p.id == id {
			return p.members
		}
	}
	return nil
}

// mergedRequests holds the deduplication tables of the partitions that local replicas have subsumed.
type mergedRequests struct {
	mu     sync.RWMutex
	tables []*fsm.FinalRequests // Oldest first.
}

// KeepRequests keeps the deduplication table of a partition that a local replica has subsumed.
func (t *Table) KeepRequests(f *fsm.FinalRequests) {
	m := &t.merged
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.tables) == mergesKept {
		m.tables = slices.Delete(m.tables, 0, 1)
	}
	m.tables = append(m.tables, f)
}

// results returns the results of a message to a subsumed partition, or nil if its table is not here.
func (m *mergedRequests) results(req *writeRequest) []op.Result {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, f := range m.tables {
		if f.Partition() == req.partition {
			return f.Results(req.id, req.batches)
		}
	}
	return nil
}

// awaitForwarded waits for the results of a message that a local replica has accepted. A replica that
// is subsumed meanwhile no longer knows whether the message is a repetition.
func (t *Table) awaitForwarded(ctx context.Context, p *proposal.Pending, req *writeRequest) ([]op.Result, error) {
	results, err := p.Await(ctx)
	if err == nil && !evictedID(results) {
		return results, nil
	}
	if final := t.merged.results(req); final != nil {
		return final, nil
	}
	return results, err
}
